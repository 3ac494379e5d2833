#include "router/api/own_totals.h"

#include <map>
#include <string>

#include "router/api/routes.h"

namespace segue::router::api {

namespace {

using Nodes = std::map<std::string, v1::NodeDescription>;

/// A partitioned queue has only one set of rates, which counts for the queue's own node.
void add_queue(const v1::QueueDescription& queue, Nodes& nodes) {
  const auto add_messages = [&](const auto& part) {
    v1::NodeDescription& holder = nodes[part.node()];
    holder.set_ready(holder.ready() + part.ready());
    holder.set_unacked(holder.unacked() + part.unacked());
  };
  if (queue.partitions().empty()) add_messages(queue);
  for (const v1::PartitionDescription& partition : queue.partitions()) add_messages(partition);
  v1::NodeDescription& node = nodes[queue.node()];
  node.set_queues(node.queues() + 1);
  node.set_consumers(node.consumers() + queue.consumers());
  add_traffic(queue.traffic(), *node.mutable_traffic());
}

Status count_own_queues(Call& call, v1::ClusterStatusOk& status) {
  Nodes nodes;
  std::map<std::uint32_t, std::uint32_t> queues_by_shard;
  status.clear_queues();
  v1::ListQueues filter;
  filter.set_limit(kQueuesPerRequest);
  SEGUE_RETURN_IF_ERROR(in_each_vhost(call, [&] {
    return each_queue(call.session, filter, [&](const v1::QueueDescription& queue) {
      status.set_queues(status.queues() + 1);
      ++queues_by_shard[queue.shard()];
      add_queue(queue, nodes);
      return Status();
    });
  }));
  for (v1::ShardDescription& shard : *status.mutable_shards())
    shard.set_queues(queues_by_shard[shard.shard()]);
  for (v1::NodeDescription& node : *status.mutable_nodes()) {
    const v1::NodeDescription& own = nodes[node.id()];
    node.set_queues(own.queues());
    node.set_ready(own.ready());
    node.set_unacked(own.unacked());
    node.set_consumers(own.consumers());
    *node.mutable_client_publishes() = *node.mutable_traffic() = own.traffic();
  }
  return {};
}

Status count_own_connections(Call& call, v1::ClusterStatusOk& status) {
  for (v1::RouterDescription& router : *status.mutable_routers()) {
    router.clear_sessions();
    router.clear_channels();
  }
  return each_session(call.session, {}, [&](const v1::SessionDescription& session) {
    for (v1::RouterDescription& router : *status.mutable_routers()) {
      if (router.id() != session.router()) continue;
      router.set_sessions(router.sessions() + 1);
      router.set_channels(router.channels() + session.channels());
    }
    return Status();
  });
}

}  // namespace

Status keep_own_totals(Call& call, v1::ClusterStatusOk& status) {
  if (may_monitor(call)) return {};
  status.clear_exchanges();
  SEGUE_RETURN_IF_ERROR(each_vhost(call.session, {}, [&](const v1::VhostDescription& vhost) {
    status.set_exchanges(status.exchanges() + vhost.exchanges());
    return Status();
  }));
  SEGUE_RETURN_IF_ERROR(count_own_queues(call, status));
  return count_own_connections(call, status);
}

void add_traffic(const v1::Traffic& part, v1::Traffic& sum) {
  sum.set_published(sum.published() + part.published());
  sum.set_delivered(sum.delivered() + part.delivered());
  sum.set_acked(sum.acked() + part.acked());
  sum.set_redelivered(sum.redelivered() + part.redelivered());
  sum.set_rejected(sum.rejected() + part.rejected());
  sum.set_discarded(sum.discarded() + part.discarded());
  sum.set_publish_rate(sum.publish_rate() + part.publish_rate());
  sum.set_deliver_rate(sum.deliver_rate() + part.deliver_rate());
  sum.set_ack_rate(sum.ack_rate() + part.ack_rate());
  sum.set_redeliver_rate(sum.redeliver_rate() + part.redeliver_rate());
  sum.set_reject_rate(sum.reject_rate() + part.reject_rate());
  sum.set_discard_rate(sum.discard_rate() + part.discard_rate());
}

}  // namespace segue::router::api
