#include "common/json/objects/monitoring_json.h"

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "common/text/enum_text.h"

namespace segue {

namespace {

/// Returns nullopt for 0, which means no connection.
std::optional<std::string> connection_id_text(std::uint64_t id) {
  if (id == 0) return std::nullopt;
  return std::to_string(id);
}

}  // namespace

std::string attention_json(const v1::ListAttentionOk& attention) {
  JsonWriter json;
  json.begin_object().field("total_count", attention.total());
  json.field("unavailable", attention.unavailable()).field("partial", attention.partial());
  json.field("age_ms", attention.age_ms()).key("items").begin_array();
  for (const v1::AttentionQueue& queue : attention.queues()) {
    json.begin_object().field("vhost", queue.vhost()).field("name", queue.name());
    json.field("cause", enum_text(v1::Diagnosis::Cause_Name(queue.diagnosis().cause())));
    json.field("text", queue.diagnosis().text()).field("messages_ready", queue.ready());
    json.field("messages_unacknowledged", queue.unacked()).end_object();
  }
  return json.end_array().end_object().take();
}

std::string history_json(const v1::HistoryOk& history) {
  JsonWriter json;
  json.begin_object().field("step_ms", history.step_ms()).key("points").begin_array();
  for (const v1::HistoryPoint& point : history.points()) {
    json.begin_object().field("time", point.time_ms());
    for (int i = 0; i < std::min(point.values_size(), v1::HistoryValue_ARRAYSIZE); ++i)
      json.key(enum_text(v1::HistoryValue_Name(i))).value(point.values(i), 2);
    json.end_object();
  }
  json.end_array().key("events").begin_array();
  for (const v1::ClusterEvent& event : history.events()) json.raw(event_json(event));
  return json.end_array().end_object().take();
}

std::string event_json(const v1::ClusterEvent& event) {
  JsonWriter json;
  json.begin_object().field("time", event.time_ms());
  json.field("kind", enum_text(v1::ClusterEvent::Kind_Name(event.kind())))
      .field("text", event.text());
  if (!event.user().empty()) json.field("user", event.user());
  if (!event.token_subject().empty()) json.field("token_subject", event.token_subject());
  if (!event.vhost().empty()) json.field("vhost", event.vhost());
  return json.end_object().take();
}

std::string publisher_json(const v1::PublisherDescription& publisher) {
  const v1::SessionDescription& session = publisher.session();
  JsonWriter json;
  json.begin_object().field("connection", connection_id_text(session.id()));
  json.field("router", session.router()).field("client_name", session.client_name());
  json.field("user", session.user())
      .field("peer_host", session.address())
      .field("vhost", session.vhost());
  json.field("destination_type", publisher.has_queue() ? "queue" : "exchange");
  json.field("destination", publisher.has_queue() ? publisher.queue() : publisher.exchange());
  json.field("messages", publisher.published().messages());
  json.key("rate").value(publisher.published().per_second(), 1);
  return json.field("idle_ms", publisher.idle_ms()).end_object().take();
}

std::string route_json(const v1::ExplainRouteOk& route) {
  JsonWriter json;
  json.begin_object().field("queues", route.queues()).field("truncated", route.truncated());
  if (route.may_be_topic()) json.field("may_be_topic", true);
  json.key("steps").begin_array();
  for (const v1::RouteStep& step : route.steps()) {
    json.begin_object().field("via", enum_text(v1::RouteStep::Via_Name(step.via())));
    if (step.via() != v1::RouteStep::VIA_PUBLISH) json.field("from", step.from());
    json.field("type", step.type()).field("name", step.name()).field("hidden", step.hidden());
    if (step.has_key()) json.field("key", step.key());
    if (!step.filter().empty()) json.field("filter", step.filter());
    if (const auto client = mqtt_client_of(step.name()); client && step.type() == "queue")
      json.field("client_id", *client);
    json.field("note", step.note()).end_object();
  }
  return json.end_array().end_object().take();
}

std::string trace_event_json(const v1::TraceEvent& event) {
  JsonWriter json;
  json.begin_object().field("time", event.time_ms());
  json.field("kind", enum_text(v1::TraceEvent::Kind_Name(event.kind())))
      .field("member", event.member());
  json.field("message_id", event.message_id()).field("exchange", event.exchange());
  json.field("routing_key", event.routing_key()).field("queue", event.queue());
  if (!event.topic().empty()) json.field("topic", event.topic());
  if (const auto client = mqtt_client_of(event.queue())) json.field("client_id", *client);
  json.field("connection", connection_id_text(event.session()));
  return json.field("client", event.client()).field("detail", event.detail()).end_object().take();
}

void write_diagnosis(JsonWriter& json, const v1::QueueDescription& queue) {
  json.field("cause", enum_text(v1::Diagnosis::Cause_Name(queue.diagnosis().cause())));
  json.field("text", queue.diagnosis().text()).key("busiest_keys").begin_array();
  for (const v1::KeyShare& key : queue.busiest_keys()) {
    json.begin_object().field("key", key.key());
    json.key("share").value(key.messages() / key.total(), 3).end_object();
  }
  json.end_array();
}

}  // namespace segue
