#pragma once

#include <cstdint>
#include <vector>

#include "node/replication/replicator.h"
#include "segue/v1/types.pb.h"

namespace segue::metrics {
class Report;
}

namespace segue::node {

/// A copy of the state of a node's replicas, for its metrics and its readiness probe. Create it on
/// the reactor thread. It can then be read on any thread.
class ReplicationHealth {
 public:
  explicit ReplicationHealth(const Replicator& replicator)
      : reports_(replicator.reports()), statistics_(replicator.statistics()) {}

  /// Returns false until the cluster has started to replicate shards on this node.
  bool has_replicas() const { return !reports_.empty(); }
  bool etcd_reachable() const { return statistics_.etcd_reachable; }
  /// Returns the number of shards that the node leads and serves.
  std::uint64_t serving() const;
  /// Returns the number of shards for which the node knows a reason why they are not served.
  std::uint64_t unavailable() const;
  /// Returns the number of the node's replicas that are missing or outside the in-sync set.
  std::uint64_t out_of_sync() const;

  void write(metrics::Report& report) const;

 private:
  void write_led_shards(metrics::Report& report) const;

  std::vector<v1::ReplicaReport> reports_;
  Replicator::Statistics statistics_;
};

}  // namespace segue::node
