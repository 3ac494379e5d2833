#include "router/api/own_totals.h"

#include <algorithm>
#include <map>
#include <string>
#include <vector>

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

Status count_queues(ApiSession& session, const std::string& vhost, VhostTotals::Sums& sums) {
  const Status entered = session.enter(vhost);
  if (!entered) return entered.code() == Code::kNotFound ? Status() : entered;  // just deleted
  v1::ListQueues filter;
  filter.set_limit(kQueuesPerRequest);
  SEGUE_RETURN_IF_ERROR(each_queue(session, filter, [&](const v1::QueueDescription& queue) {
    ++sums.queues_by_shard[queue.shard()];
    add_queue(queue, sums.nodes);
    return Status();
  }));
  return session.enter("");
}

Status count_own_queues(Call& call, const std::vector<v1::VhostDescription>& vhosts,
                        v1::ClusterStatusOk& status) {
  // Counting a queue takes about a fortieth of this time, so polling uses at most that share of a
  // CPU.
  constexpr std::chrono::microseconds kAgePerQueue{500};
  std::chrono::microseconds max_age{0};
  for (const v1::VhostDescription& vhost : vhosts)
    max_age += kAgePerQueue * static_cast<std::int64_t>(vhost.queues());
  call.vhost_totals.erase_expired();
  Nodes nodes;
  std::map<std::uint32_t, std::uint32_t> queues_by_shard;
  status.clear_queues();
  for (const v1::VhostDescription& vhost : vhosts) {
    SEGUE_ASSIGN_OR_RETURN(sums, call.vhost_totals.of(call.session, vhost, max_age));
    for (const auto& [shard, queues] : sums->queues_by_shard) queues_by_shard[shard] += queues;
    for (const auto& [id, part] : sums->nodes) {
      v1::NodeDescription& node = nodes[id];
      status.set_queues(status.queues() + part.queues());
      node.set_queues(node.queues() + part.queues());
      node.set_ready(node.ready() + part.ready());
      node.set_unacked(node.unacked() + part.unacked());
      node.set_consumers(node.consumers() + part.consumers());
      add_traffic(part.traffic(), *node.mutable_traffic());
    }
  }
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

Result<std::shared_ptr<const VhostTotals::Sums>> VhostTotals::of(
    ApiSession& session, const v1::VhostDescription& vhost, std::chrono::microseconds max_age) {
  const std::string& name = vhost.definition().name();
  std::unique_lock lock(mutex_);
  if (const auto known = sums_.find(name); known != sums_.end()) {
    const Sums& sums = *known->second;
    const std::uint64_t fewer = std::min<std::uint64_t>(sums.declared_queues, vhost.queues());
    const std::uint64_t more = std::max<std::uint64_t>(sums.declared_queues, vhost.queues());
    if (std::chrono::steady_clock::now() - sums.counted_at < max_age && more - fewer <= fewer / 10)
      return known->second;
  }
  lock.unlock();
  const auto counted = std::make_shared<Sums>();
  SEGUE_RETURN_IF_ERROR(count_queues(session, name, *counted));
  counted->declared_queues = vhost.queues();
  counted->counted_at = std::chrono::steady_clock::now();
  lock.lock();
  return sums_[name] = counted;
}

void VhostTotals::erase_expired() {
  const auto oldest = std::chrono::steady_clock::now() - kMaxAge;
  const std::lock_guard lock(mutex_);
  std::erase_if(sums_, [&](const auto& entry) { return entry.second->counted_at < oldest; });
}

Status keep_own_totals(Call& call, v1::ClusterStatusOk& status) {
  if (may_monitor(call)) return {};
  status.clear_exchanges();
  std::vector<v1::VhostDescription> vhosts;
  SEGUE_RETURN_IF_ERROR(each_vhost(call.session, {}, [&](const v1::VhostDescription& vhost) {
    status.set_exchanges(status.exchanges() + vhost.exchanges());
    vhosts.push_back(vhost);
    return Status();
  }));
  SEGUE_RETURN_IF_ERROR(count_own_queues(call, vhosts, status));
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
