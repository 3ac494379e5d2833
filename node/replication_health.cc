#include "node/replication_health.h"

#include <algorithm>
#include <string>

#include "common/catalog/replica_sets.h"
#include "common/metrics/report.h"

namespace segue::node {

std::uint64_t ReplicationHealth::serving() const {
  return std::ranges::count_if(reports_, &v1::ReplicaReport::serving);
}

std::uint64_t ReplicationHealth::unavailable() const {
  return std::ranges::count_if(reports_, [](const v1::ReplicaReport& replica) {
    return !replica.serving() && !replica.problem().empty();
  });
}

std::uint64_t ReplicationHealth::out_of_sync() const {
  return std::ranges::count_if(reports_, [](const v1::ReplicaReport& replica) {
    return replica.role() == v1::ReplicaReport::ROLE_NONE ||
           !is_in_sync(replica.replica_set(), replica.node());
  });
}

void ReplicationHealth::write(metrics::Report& report) const {
  const std::uint64_t behind = out_of_sync();
  report.gauge("segue_node_replicas", "Replicas that are placed on the node.")
      .add(reports_.size() - behind, {{"state", "in_sync"}})
      .add(behind, {{"state", "out_of_sync"}});
  report.counter("segue_node_failovers_total", "Shards that the node claimed for lack of a leader.")
      .add(statistics_.failovers);
  report.counter("segue_node_handovers_total", "Shards that the node handed over.")
      .add(statistics_.handovers);
  report.counter("segue_node_rebuilds_total", "Snapshots sent to rebuild a replica.")
      .add(statistics_.rebuilds);
  report.counter("segue_node_damaged_copies_total", "Copies dropped because of damage.")
      .add(statistics_.damaged_copies);
  report.gauge("segue_node_retained_log_bytes", "Committed entries kept for lagging replicas.")
      .add(statistics_.retained_bytes);
  report.gauge("segue_node_etcd_reachable", "1 while the node can read from etcd.")
      .add(statistics_.etcd_reachable);
  report.gauge("segue_node_frozen_shards", "Shards whose record in etcd is missing or outdated.")
      .add(statistics_.frozen_shards);
  write_led_shards(report);
}

void ReplicationHealth::write_led_shards(metrics::Report& report) const {
  using Follower = v1::ReplicaReport::Follower;
  const auto add_shards = [&](const auto& value) {
    for (const v1::ReplicaReport& shard : reports_) {
      if (shard.role() != v1::ReplicaReport::ROLE_LEADER) continue;
      report.add(value(shard.replica_set()), {{"shard", std::to_string(shard.shard())}});
    }
  };
  const auto add_followers = [&](const auto& value) {
    for (const v1::ReplicaReport& shard : reports_) {
      for (const Follower& follower : shard.followers()) {
        report.add(value(shard.replica_set(), follower),
                   {{"shard", std::to_string(shard.shard())}, {"node", follower.node()}});
      }
    }
  };
  report.gauge("segue_shard_leader_epoch", "The epoch in which the node leads the shard.");
  add_shards([](const auto& set) { return set.epoch(); });
  report.gauge("segue_shard_replication_factor", "The number of replicas that the shard needs.");
  add_shards([](const auto& set) { return set.factor(); });
  report.gauge("segue_shard_in_sync_replicas", "The size of the in-sync set, with the leader.");
  add_shards([](const auto& set) { return count_in_sync(set); });
  report.gauge("segue_shard_follower_in_sync", "1 while the follower is in the in-sync set.");
  add_followers(
      [](const auto& set, const Follower& follower) { return is_in_sync(set, follower.node()); });
  report.gauge("segue_shard_follower_lag_entries", "Log entries that the follower has not synced.");
  add_followers([](const auto&, const Follower& follower) { return follower.lag_entries(); });
  report.gauge("segue_shard_follower_lag_bytes", "The size of the lag that is still in memory.");
  add_followers([](const auto&, const Follower& follower) { return follower.lag_bytes(); });
}

}  // namespace segue::node
