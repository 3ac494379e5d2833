#pragma once

#include <string>
#include <vector>

#include "common/json/writer/json_output.h"
#include "common/monitoring/cluster_health.h"
#include "segue/v1/client.pb.h"

namespace segue {

// These functions return the cluster's members and storage as JSON, for the HTTP API and the CLI.
// router/api/openapi.yaml describes the fields.

std::string node_json(const v1::NodeDescription& node, const v1::ClusterStatusOk& status);
std::string router_json(const v1::RouterDescription& router);
/// Adds the member `alarms` to an object.
void write_alarms(JsonWriter& json, const std::vector<Alarm>& alarms);
std::string shard_json(const v1::ShardDescription& shard);
std::string planned_move_json(const v1::PlannedMove& move);
std::string planned_load_json(const v1::PlannedLoad& load);
std::string segments_json(const v1::ListSegmentsOk& page);
std::string garbage_json(const v1::GarbageDescription& gc);

}  // namespace segue
