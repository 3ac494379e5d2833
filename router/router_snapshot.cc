#include "router/router_snapshot.h"

#include <algorithm>

#include "common/metrics/report.h"

namespace segue::router {

RouterSnapshot::RouterSnapshot(const PublishPath& publish, const DeliveryPath& delivery,
                               const SessionTable& sessions, const MemoryGovernor& memory,
                               const CatalogView& catalog, NodeTable& nodes,
                               const Authenticator& logins, const v1::ClusterStatusOk& status)
    : confirm_times_(publish.confirm_times()),
      publishes_(publish.counts()),
      unconfirmed_(publish.unconfirmed()),
      consumers_(delivery.consumer_count()),
      sessions_(sessions.open_count()),
      shed_sessions_(memory.shed_sessions()),
      waiting_logins_(logins.waiting_count()),
      failed_logins_(logins.failures()),
      memory_limit_(memory.limit()),
      memory_alarm_(memory.exhausted()),
      catalog_complete_(catalog.complete()),
      available_shards_(std::ranges::count_if(status.shards(), &v1::ShardDescription::available)),
      shards_(status.shards_size()) {
  for (const auto& [id, node] : nodes.all()) nodes_.push_back({id, node->up, node->clock_skew_ms});
}

void RouterSnapshot::write(metrics::Report& report) const {
  report.gauge("segue_memory_limit_bytes", "The configured memory_limit.").add(memory_limit_);
  report.counter("segue_router_received_messages_total", "Messages that clients published.")
      .add(publishes_.received);
  report.counter("segue_router_confirmed_messages_total", "Confirms sent to clients.")
      .add(publishes_.confirmed);
  report.counter("segue_router_unroutable_messages_total", "Messages that matched no queue.")
      .add(publishes_.unroutable);
  report.counter("segue_router_rejected_messages_total", "Rejections sent to clients.")
      .add(publishes_.rejected);
  report.gauge("segue_router_unconfirmed_messages", "Messages that await a confirm or rejection.")
      .add(unconfirmed_);
  report.histogram("segue_router_confirm_duration_seconds",
                   "The time from receiving a message until its node has stored it.",
                   confirm_times_);
  report.gauge("segue_router_sessions", "Open client sessions.").add(sessions_);
  report.gauge("segue_router_consumers", "Consumers of all sessions.").add(consumers_);
  report.counter("segue_router_shed_sessions_total", "Sessions closed for lack of memory.")
      .add(shed_sessions_);
  report.gauge("segue_router_waiting_logins", "Logins that wait for their password check.")
      .add(waiting_logins_);
  report.counter("segue_router_failed_logins_total", "Logins refused for their credentials.")
      .add(failed_logins_);
  report.gauge("segue_router_alarm", "1 while a shortage restricts clients, otherwise 0.")
      .add(memory_alarm_, {{"alarm", "memory"}});
  report.gauge("segue_router_catalog_complete", "1 once the router has the leader's catalog.")
      .add(catalog_complete_);
  report.gauge("segue_router_shards", "The cluster's shards, as the router sees them.")
      .add(available_shards_, {{"state", "available"}})
      .add(shards_ - available_shards_, {{"state", "unavailable"}});
  report.gauge("segue_router_node_up", "1 while the link to the node is up, otherwise 0.");
  for (const LinkedNode& node : nodes_) report.add(node.up, {{"node", node.id}});
  report.gauge("segue_router_node_clock_skew_seconds", "How far the node's clock is ahead.");
  for (const LinkedNode& node : nodes_) {
    report.add(static_cast<double>(node.clock_skew_ms) / 1000, {{"node", node.id}});
  }
}

}  // namespace segue::router
