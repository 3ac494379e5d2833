#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/step.h"
#include "common/config/config.h"
#include "common/metrics/histogram.h"
#include "common/metrics/snapshot.h"
#include "node/node.h"
#include "node/shards/host/host_statistics.h"

namespace segue::node {

/// The metrics of a node. Visits the queues a few hundred at a time, and keeps the details of the
/// metrics.max_queues queues with the most messages.
class NodeSnapshot final : public metrics::Snapshot {
 public:
  /// Requires a started node. The references must stay valid while the snapshot is in use.
  NodeSnapshot(Node& node, const ClusterConfig& config, const NodeConfig& self,
               const metrics::Histogram& wal_syncs);

  Step collect() override;
  void write(metrics::Report& report) const override;

 private:
  struct ListedQueue {
    QueueId id;
    QueueStatistics statistics;
    std::string vhost = {};
    std::string name = {};

    /// Prefers more messages, then queues that were ever used, then older queues. The last two
    /// rules keep the choice steady among empty queues.
    bool outranks(const ListedQueue& other) const;
  };

  void add_queue(QueueId id, const QueueStatistics& statistics);
  void write_messages(metrics::Report& report) const;
  void write_resources(metrics::Report& report) const;
  void write_storage(metrics::Report& report) const;
  void write_cluster(metrics::Report& report) const;
  void write_replication(metrics::Report& report) const;
  void write_led_shards(metrics::Report& report) const;
  void write_queues(metrics::Report& report) const;

  Node& node_;
  const metrics::Histogram& wal_syncs_;
  const std::size_t max_queues_;
  const std::string data_dir_;
  const std::uint64_t memory_limit_;
  const std::uint64_t free_disk_limit_;
  const HostStatistics host_;
  const PlacementController::Statistics shards_;
  const double load_ = node_.load().recent_load();
  const v1::NodeLoad shard_loads_ = node_.load().describe();
  const bool leads_catalog_;
  const bool catalog_is_current_;
  std::map<std::string, Duration> declare_waits_;
  const std::uint64_t accepted_links_;
  std::array<std::size_t, v1::PeerKind_ARRAYSIZE> links_{};
  const std::optional<ReplicationStatistics> replication_;
  const std::vector<v1::ReplicaReport> replicas_;  // empty until this node has a replicated shard

  /// The number of stopped queues by virtual host and name, which are empty if they are hidden.
  std::map<std::pair<std::string, std::string>, std::uint64_t> stopped_;
  QueueId visited_through_{0};
  std::uint64_t queues_ = 0;
  QueueStatistics all_;              // the sum of all queues' gauges, but the highest age
  std::vector<ListedQueue> listed_;  // a heap with the lowest rank first
};

}  // namespace segue::node
