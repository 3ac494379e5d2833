#include "router/router_snapshot.h"

#include <algorithm>
#include <map>
#include <set>

#include "common/config/listeners.h"
#include "common/monitoring/cluster_health.h"
#include "common/proto_helpers/listing.h"
#include "common/proto_helpers/throttle.h"
#include "common/text/enum_text.h"

namespace segue::router {

RouterSnapshot::RouterSnapshot(const std::string& router_id, const PublishPath& publish,
                               const DeliveryPath& delivery, const SessionTable& sessions,
                               const MemoryGovernor& memory, const CatalogView& catalog,
                               NodeTable& nodes, const Authenticator& logins,
                               const TokenVerifier& tokens, const v1::ClusterStatusOk& status,
                               std::uint64_t stalled_consumers)
    : report_(router_id) {
  const PublishConfirms::Counts& publishes = publish.confirms().counts();
  const auto available = std::ranges::count_if(status.shards(), &v1::ShardDescription::available);
  report_.gauge("segue_memory_limit_bytes", "The configured memory_limit.").add(memory.limit());
  report_.counter("segue_router_received_messages_total", "Messages that clients published.")
      .add(publishes.received);
  report_.counter("segue_router_confirmed_messages_total", "Confirms sent to clients.")
      .add(publishes.confirmed);
  report_.counter("segue_router_unroutable_messages_total", "Messages that matched no queue.")
      .add(publishes.unroutable);
  report_.counter("segue_router_rejected_messages_total", "Rejections sent to clients.")
      .add(publishes.rejected);
  report_.gauge("segue_router_unconfirmed_messages", "Messages that await a confirm or rejection.")
      .add(publish.unconfirmed());
  report_.gauge("segue_router_held_messages", "Messages with MQTT's QoS 0 that wait to be stored.")
      .add(publish.held().messages());
  report_.counter("segue_router_dropped_copies_total", "Copies of messages that waited in vain.")
      .add(publish.shards().dropped_copies(), {{"reason", "node_down"}})
      .add(publishes.dropped, {{"reason", "connection_closed"}})
      .add(publishes.orphaned, {{"reason", "qos0_refused"}});
  report_.histogram("segue_router_confirm_duration_seconds",
                    "The time from receiving a message until its node has stored it.",
                    publish.confirms().confirm_times());
  report_.gauge("segue_router_sessions", "Open client sessions.").add(sessions.open_count());
  std::map<std::string_view, std::uint64_t> by_protocol;
  sessions.for_each([&](const Session& session) {
    if (session.open() && !session.identity().management && !session.has_left())
      ++by_protocol[session.identity().protocol];
  });
  report_.gauge("segue_router_protocol_sessions", "Open client sessions of each protocol.");
  std::set<std::string_view> protocols = {"segue"};
  for (const ListenerType& type : listener_types()) {
    if (type.protocol != "http") protocols.insert(type.protocol);
    if (!type.second_protocol.empty()) protocols.insert(type.second_protocol);
  }
  for (const std::string_view protocol : protocols)
    report_.add(by_protocol[protocol], {{"protocol", std::string(protocol)}});
  auto throttled = publish.throttled_sessions();
  report_.gauge("segue_router_throttled_sessions",
                "Sessions whose publishes or deliveries are slowed or blocked.");
  for (int number = v1::THROTTLE_NONE + 1; number <= v1::ThrottleReason_MAX; ++number) {
    if (!v1::ThrottleReason_IsValid(number)) continue;
    const auto reason = static_cast<v1::ThrottleReason>(number);
    report_.add(throttled[reason], {{"reason", throttle_name(reason)}});
  }
  report_.gauge("segue_router_consumers", "Consumers of all sessions.")
      .add(delivery.consumer_count());
  report_
      .gauge("segue_router_stalled_consumers",
             "Consumers that have not settled their oldest delivery for a minute.")
      .add(stalled_consumers);
  report_.counter("segue_router_shed_sessions_total", "Sessions closed for lack of memory.")
      .add(memory.shed_sessions());
  report_.gauge("segue_router_waiting_logins", "Logins that wait for their password check.")
      .add(logins.waiting_count());
  report_.counter("segue_router_failed_logins_total", "Logins refused for their credentials.")
      .add(logins.failures());
  report_.gauge("segue_router_oauth_keys_failing", "1 while no usable signing key can be loaded.")
      .add(tokens.lacks_current_keys());
  report_.gauge("segue_router_alarm", "1 while a shortage restricts clients, otherwise 0.")
      .add(memory.exhausted(), {{"alarm", "memory"}});
  std::map<std::string, std::uint64_t> alarms;
  for (int kind = v1::ALARM_NONE + 1; kind <= v1::AlarmKind_MAX; ++kind) {
    if (v1::AlarmKind_IsValid(kind)) alarms[enum_text(v1::AlarmKind_Name(kind))] = 0;
  }
  for (const Alarm& alarm : alarms_of(status)) ++alarms[enum_text(v1::AlarmKind_Name(alarm.kind))];
  report_.gauge("segue_router_cluster_alarms",
                "The active alarms that the router's console shows.");
  for (const auto& [name, count] : alarms) report_.add(count, {{"alarm", name}});
  report_.gauge("segue_router_catalog_complete", "1 once the router has the leader's catalog.")
      .add(catalog.complete());
  report_.gauge("segue_router_shards", "The cluster's shards, as the router sees them.")
      .add(available, {{"state", "available"}})
      .add(status.shards_size() - available, {{"state", "unavailable"}});
  report_.gauge("segue_router_node_up", "1 while the link to the node is up, otherwise 0.");
  for (const auto& [id, node] : nodes.all()) report_.add(node->up, {{"node", id}});
  report_.gauge("segue_router_node_draining",
                "1 while the node is draining or drained, otherwise 0.");
  for (const v1::NodeDescription& node : status.nodes()) {
    const bool is_automatic = node.drained_automatically();
    report_.add(node.draining() && is_automatic,
                {{"node", node.id()}, {"started_by", "automation"}});
    report_.add(node.draining() && !is_automatic,
                {{"node", node.id()}, {"started_by", "operator"}});
  }
  report_.gauge("segue_router_node_clock_skew_seconds", "How far the node's clock is ahead.");
  for (const auto& [id, node] : nodes.all()) {
    report_.add(static_cast<double>(node->clock_skew_ms) / 1000, {{"node", id}});
  }
}

void RouterSnapshot::add(const DeliveryMemory& memory) {
  report_.gauge("segue_router_delivery_memory_bytes", "The memory that is reserved for deliveries.")
      .add(memory.used_bytes(), {{"state", "used"}})
      .add(memory.standing_bytes(), {{"state", "standing"}});
  report_
      .gauge("segue_router_delivery_wait_seconds",
             "How long the oldest message has waited for delivery memory.")
      .add(std::chrono::duration<double>(memory.longest_wait()).count());
}

void RouterSnapshot::add(const UploadMemory& memory) {
  report_.gauge("segue_router_upload_memory_bytes", "The memory that is reserved for uploads.")
      .add(memory.used_bytes());
  report_
      .gauge("segue_router_upload_wait_seconds",
             "How long the oldest upload has waited for memory.")
      .add(std::chrono::duration<double>(memory.longest_wait()).count());
}

void RouterSnapshot::add(const google::protobuf::RepeatedPtrField<v1::MemoryHolder>& holders) {
  report_.gauge("segue_router_memory_holder_bytes",
                "The largest holders of memory for which a message has waited 30 s.");
  for (const v1::MemoryHolder& holder : holders) {
    report_.add(
        holder.bytes(),
        {{"connection", short_connection_id(holder.session().router(), holder.session().id())}});
  }
}

}  // namespace segue::router
