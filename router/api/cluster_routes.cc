#include <algorithm>

#include "common/json/objects/cluster_json.h"
#include "common/json/objects/object_json.h"
#include "common/monitoring/cluster_health.h"
#include "common/routing/exchange_router.h"
#include "common/text/enum_text.h"
#include "router/api/listing.h"
#include "router/api/own_totals.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

/// Adds up the message counts and traffic of the nodes that are reachable.
v1::NodeDescription cluster_totals(const v1::ClusterStatusOk& status) {
  v1::NodeDescription sum;
  for (const v1::NodeDescription& node : status.nodes()) {
    sum.set_ready(sum.ready() + node.ready());
    sum.set_unacked(sum.unacked() + node.unacked());
    sum.set_consumers(sum.consumers() + node.consumers());
    v1::Traffic traffic = node.traffic();
    traffic.set_published(node.client_publishes().published());
    traffic.set_publish_rate(node.client_publishes().publish_rate());
    add_traffic(traffic, *sum.mutable_traffic());
  }
  return sum;
}

/// Writes the lists that the query asks for. They stem from the same status as the alarms, so that
/// the console never shows a node as both down and running.
void write_members(JsonWriter& json, const Call& call, const v1::ClusterStatusOk& status) {
  if (call.flag("members")) {
    const auto describe = [&](const v1::NodeDescription& node) { return node_json(node, status); };
    json.key("nodes").raw(json_array(status.nodes(), describe));
    json.key("routers").raw(json_array(status.routers(), router_json));
  }
  if (!call.flag("shards")) return;
  json.key("shards").raw(json_array(status.shards(), shard_json));
  json.field("balance_advice", status.balance_advice());
}

Reply get_overview(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call, /*all_routers=*/true));
  if (call.flag("shards")) {
    SEGUE_ASSIGN_OR_RETURN(detailed, shard_status(call));
    detailed.mutable_routers()->Swap(status.mutable_routers());
    status = std::move(detailed);
  }
  const std::vector<Alarm> alarms = alarms_of(status);
  SEGUE_RETURN_IF_ERROR(keep_own_totals(call, status));
  std::uint64_t connections = 0;
  std::uint64_t channels = 0;
  std::uint64_t stalled_consumers = 0;
  std::vector<std::string> silent_routers;
  for (const v1::RouterDescription& one : status.routers()) {
    if (one.pid() == 0 && !one.down()) silent_routers.push_back(one.id());
    connections += one.sessions();
    channels += one.channels();
    stalled_consumers += one.stalled_consumers();
  }
  const v1::NodeDescription totals = cluster_totals(status);
  const v1::RouterDescription& router = answering_router(status);
  JsonWriter json;
  json.begin_object().field("cluster_name", status.cluster()).field("node", router.id());
  json.field("product_name", "Segue").field("product_version", status.version());
  json.field("rabbitmq_version", kRabbitMqVersion).field("management_version", kRabbitMqVersion);
  write_message_counts(json.key("queue_totals").begin_object(), totals.ready(), totals.unacked());
  json.end_object().key("object_totals").begin_object().field("queues", status.queues());
  json.field("exchanges", status.exchanges()).field("consumers", totals.consumers());
  json.field("connections", connections).field("channels", channels).end_object();
  json.field("stalled_consumers", stalled_consumers).array_field("silent_routers", silent_routers);
  json.field("disable_stats", false)
      .field("enable_queue_totals", false)
      .field("rates_mode", "basic");
  json.field("default_queue_type", "classic").field("is_op_policy_updating_enabled", true);
  json.key("listeners").begin_array();
  for (const v1::Listener& listener : router.listeners()) {
    json.begin_object().field("node", router.id()).field("protocol", listener.protocol());
    json.field("ip_address", listener.ip_address()).field("port", listener.port());
    json.field("tls", listener.certificate_expires_ms() != 0).end_object();
  }
  json.end_array().key("exchange_types").begin_array();
  for (const std::string_view type : exchange_types()) {
    json.begin_object().field("name", type).field("enabled", true).end_object();
  }
  json.end_array();
  write_message_stats(json, totals.traffic());
  json.field("under_replicated_shards", under_replicated_shards(status).size());
  json.field("balances_automatically", status.balances_automatically());
  write_alarms(json, alarms);
  write_members(json, call, status);
  return single(call, {}, [&](const AddRow& add) { return add("", json.end_object().take()); });
}

Reply get_cluster_name(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  return ok(JsonWriter().begin_object().field("name", status.cluster()).end_object());
}

Status add_nodes(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  SEGUE_RETURN_IF_ERROR(keep_own_totals(call, status));
  for (const v1::NodeDescription& node : status.nodes()) {
    SEGUE_RETURN_IF_ERROR(add(node.id(), node_json(node, status)));
  }
  return {};
}

/// Returns the node that the path's {name} selects. Some tools build that name as rabbit@HOST,
/// where HOST may then be the node's id. If there is only one node, any HOST selects it.
Result<v1::NodeDescription> node_in_path(const Call& call, const v1::ClusterStatusOk& status) {
  constexpr std::string_view kPrefix = "rabbit@";
  const std::string name = call["name"];
  const bool has_prefix = name.starts_with(kPrefix);
  for (const v1::NodeDescription& node : status.nodes()) {
    if (node.id() == name.substr(has_prefix ? kPrefix.size() : 0)) return node;
    if (has_prefix && status.nodes_size() == 1) return node;
  }
  return no_such_object("node", name);
}

Reply get_node(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  SEGUE_RETURN_IF_ERROR(keep_own_totals(call, status));
  SEGUE_ASSIGN_OR_RETURN(node, node_in_path(call, status));
  return single(call, {},
                [&](const AddRow& add) { return add(node.id(), node_json(node, status)); });
}

/// Reports only the total, because RabbitMQ's other categories describe the Erlang runtime.
Reply get_node_memory(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  SEGUE_ASSIGN_OR_RETURN(node, node_in_path(call, status));
  JsonWriter json;
  if (!node.connected())
    return ok(json.begin_object().field("memory", "not_available").end_object());
  json.begin_object().key("memory").begin_object().field("strategy", "rss");
  json.key("total").begin_object().field("rss", node.memory_bytes());
  return ok(json.end_object().end_object().end_object());
}

Reply drain_node(Call& call, bool drains) {
  v1::Request request;
  v1::ClusterChange& wanted = *request.mutable_change_cluster();
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  if (find_node(status, call["name"]) == nullptr) return no_such_object("node", call["name"]);
  if (drains) {
    wanted.add_drain(call["name"]);
  } else {
    wanted.add_cancel_drain(call["name"]);
  }
  return change(call, request);
}

Status add_routers(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call, /*all_routers=*/true));
  SEGUE_RETURN_IF_ERROR(keep_own_totals(call, status));
  for (const v1::RouterDescription& router : status.routers()) {
    SEGUE_RETURN_IF_ERROR(add(router.id(), router_json(router)));
  }
  return {};
}

/// Lists objects that Segue does not have, but that tools ask for.
Status add_nothing(Call&, const AddRow&) {
  return {};
}

Status add_global_parameters(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  if (call.has("name") && call["name"] != "cluster_name") return {};
  JsonWriter json;
  json.begin_object().field("name", "cluster_name").field("value", status.cluster());
  return add("cluster_name", json.end_object().take());
}

Reply get_global_parameter(Call& call) {
  return single(call, no_such_object("global parameter", call["name"]),
                [&](const AddRow& add) { return add_global_parameters(call, add); });
}

}  // namespace

Result<v1::ClusterStatusOk> cluster_status(Call& call, bool all_routers) {
  v1::Request request;
  request.mutable_cluster_status()->set_all_routers(all_routers);
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return std::move(*reply.mutable_cluster_status_ok());
}

const v1::RouterDescription& answering_router(const v1::ClusterStatusOk& status) {
  const auto self = std::ranges::find_if(status.routers(), &v1::RouterDescription::self);
  return self == status.routers().end() ? v1::RouterDescription::default_instance() : *self;
}

Routes cluster_routes() {
  return {{"GET", "overview", get_overview},
          {"GET", "cluster-name", get_cluster_name},
          {"GET", "feature-flags", list_of<add_nothing>},
          {"GET", "deprecated-features", list_of<add_nothing>},
          {"GET", "deprecated-features/used", list_of<add_nothing>},
          {"GET", "extensions", list_of<add_nothing>},
          {"GET", "parameters", list_of<add_nothing>},
          {"GET", "parameters/{component}", list_of<add_nothing>},
          {"GET", "parameters/{component}/{vhost}", list_of<add_nothing>},
          {"GET", "global-parameters", list_of<add_global_parameters>},
          {"GET", "global-parameters/{name}", get_global_parameter},
          {"GET", "nodes", list_of<add_nodes>},
          {"GET", "nodes/{name}", get_node},
          {"GET", "nodes/{name}/memory", get_node_memory},
          {"PUT", "nodes/{name}/draining", [](Call& call) { return drain_node(call, true); }},
          {"DELETE", "nodes/{name}/draining", [](Call& call) { return drain_node(call, false); }},
          {"GET", "routers", list_of<add_routers>}};
}

}  // namespace segue::router::api
