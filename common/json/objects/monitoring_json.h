#pragma once

#include <string>

#include "common/json/writer/json_output.h"
#include "segue/v1/client.pb.h"

// The JSON forms that the CLI and the HTTP API share. router/api/openapi.yaml describes them.

namespace segue {

std::string attention_json(const v1::ListAttentionOk& attention);
std::string history_json(const v1::HistoryOk& history);
std::string event_json(const v1::ClusterEvent& event);
std::string publisher_json(const v1::PublisherDescription& publisher);
std::string route_json(const v1::ExplainRouteOk& route);
std::string trace_event_json(const v1::TraceEvent& event);
/// Writes the members `cause`, `text` and `busiest_keys`.
void write_diagnosis(JsonWriter& json, const v1::QueueDescription& queue);

}  // namespace segue
