#include <algorithm>

#include "common/catalog/cluster_health.h"
#include "common/text/enum_text.h"
#include "router/api/listing.h"
#include "router/api/object_json.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

void write_alarms(JsonWriter& json, const std::vector<Alarm>& alarms) {
  json.key("alarms").begin_array();
  for (const Alarm& alarm : alarms) {
    json.begin_object().field("node", alarm.member);
    json.field("resource", enum_text(v1::AlarmKind_Name(alarm.kind)));
    json.field("reason", alarm.reason).end_object();
  }
  json.end_array();
}

/// Adds up the message counts and traffic of the nodes that are reachable.
v1::NodeDescription cluster_totals(const v1::ClusterStatusOk& status) {
  v1::NodeDescription sum;
  v1::Traffic& traffic = *sum.mutable_traffic();
  for (const v1::NodeDescription& node : status.nodes()) {
    sum.set_ready(sum.ready() + node.ready());
    sum.set_unacked(sum.unacked() + node.unacked());
    sum.set_consumers(sum.consumers() + node.consumers());
    traffic.set_published(traffic.published() + node.traffic().published());
    traffic.set_delivered(traffic.delivered() + node.traffic().delivered());
    traffic.set_acked(traffic.acked() + node.traffic().acked());
    traffic.set_publish_rate(traffic.publish_rate() + node.traffic().publish_rate());
    traffic.set_deliver_rate(traffic.deliver_rate() + node.traffic().deliver_rate());
    traffic.set_ack_rate(traffic.ack_rate() + node.traffic().ack_rate());
  }
  return sum;
}

Reply get_overview(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  const v1::NodeDescription totals = cluster_totals(status);
  std::uint32_t connections = 0;
  for (const v1::RouterDescription& router : status.routers()) connections += router.sessions();
  JsonWriter json;
  json.begin_object().field("cluster_name", status.cluster()).field("node", router_name(status));
  json.field("product_name", "Segue").field("product_version", status.version());
  json.field("rabbitmq_version", kRabbitMqVersion).field("management_version", kRabbitMqVersion);
  write_message_counts(json.key("queue_totals").begin_object(), totals.ready(), totals.unacked());
  json.end_object().key("object_totals").begin_object().field("queues", status.queues());
  json.field("exchanges", status.exchanges()).field("consumers", totals.consumers());
  json.field("connections", connections).field("channels", connections).end_object();
  write_message_stats(json, totals.traffic());
  json.field("under_replicated_shards", under_replicated_shards(status).size());
  write_alarms(json, alarms_of(status));
  return single(call, {}, [&](const AddRow& add) { return add("", json.end_object().take()); });
}

Reply get_cluster_name(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  return ok(JsonWriter().begin_object().field("name", status.cluster()).end_object());
}

Reply check_alarms(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  std::vector<Alarm> alarms = alarms_of(status);
  std::erase_if(alarms, [](const Alarm& alarm) { return !alarm.affects_service; });
  if (alarms.empty()) return http::Response{200, R"({"status":"ok"})"};
  JsonWriter json;
  json.begin_object().field("status", "failed").field("error", "service_unavailable");
  const Alarm& first = alarms[0];
  json.field("reason", first.member.empty() ? first.reason : first.member + ": " + first.reason);
  write_alarms(json, alarms);
  return http::Response{503, json.end_object().take()};
}

std::string node_json(const v1::NodeDescription& node, const v1::ClusterStatusOk& status) {
  JsonWriter json;
  json.begin_object().field("name", node.id()).field("type", "disc");
  json.field("running", node.connected()).field("endpoint", node.endpoint());
  json.field("shards", node.shards()).field("draining", node.draining());
  json.field("catalog_leader", node.id() == status.catalog_leader()).field("zone", node.zone());
  if (!node.connected()) return json.end_object().take();
  json.field("uptime", node.uptime_ms()).field("queues", node.queues());
  json.field("mem_used", node.memory_bytes()).field("mem_limit", node.memory_limit());
  json.field("mem_alarm", node.blocked_by() == v1::ALARM_MEMORY);
  json.field("disk_free", node.disk_free_bytes());
  json.field("disk_free_alarm", node.blocked_by() == v1::ALARM_DISK);
  json.field("wal_bytes", node.wal_bytes());
  json.field("blocked_reason", node.blocked_reason()).field("quarantined", node.quarantined());
  json.field("etcd_problem", node.etcd_problem());
  json.field("slow_reason", node.slow_reason());
  json.key("partitions").raw("[]");
  write_message_counts(json, node.ready(), node.unacked());
  write_message_stats(json, node.traffic());
  return json.end_object().take();
}

Status add_nodes(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  for (const v1::NodeDescription& node : status.nodes()) {
    if (call.has("name") && node.id() != call["name"]) continue;
    SEGUE_RETURN_IF_ERROR(add(node.id(), node_json(node, status)));
  }
  return {};
}

Reply get_node(Call& call) {
  return single(call, no_such_object("node", call["name"]),
                [&](const AddRow& add) { return add_nodes(call, add); });
}

std::string router_json(const v1::RouterDescription& router) {
  JsonWriter json;
  json.begin_object().field("name", router.id()).field("endpoint", router.endpoint());
  json.field("running", !router.down()).field("self", router.self());
  if (!router.self()) return json.end_object().take();
  json.field("connections", router.sessions()).field("unconfirmed", router.unconfirmed());
  json.field("uptime", router.uptime_ms()).field("mem_used", router.memory_bytes());
  return json.field("mem_limit", router.memory_limit()).end_object().take();
}

Status add_routers(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  for (const v1::RouterDescription& router : status.routers()) {
    SEGUE_RETURN_IF_ERROR(add(router.id(), router_json(router)));
  }
  return {};
}

/// Segue has no feature flags, but tools ask for them.
Reply list_feature_flags(Call& call) {
  return list(call, [](const AddRow&) { return Status(); });
}

}  // namespace

Result<v1::ClusterStatusOk> cluster_status(Call& call) {
  v1::Request request;
  request.mutable_cluster_status();
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return std::move(*reply.mutable_cluster_status_ok());
}

std::string router_name(const v1::ClusterStatusOk& status) {
  const auto self = std::ranges::find_if(status.routers(), &v1::RouterDescription::self);
  return self == status.routers().end() ? "" : self->id();
}

Routes cluster_routes() {
  return {{"GET", "overview", get_overview},
          {"GET", "health/checks/alarms", check_alarms},
          {"GET", "health/checks/local-alarms", check_alarms},
          {"GET", "cluster-name", get_cluster_name},
          {"GET", "feature-flags", list_feature_flags},
          {"GET", "nodes", list_of<add_nodes>},
          {"GET", "nodes/{name}", get_node},
          {"GET", "routers", list_of<add_routers>}};
}

}  // namespace segue::router::api
