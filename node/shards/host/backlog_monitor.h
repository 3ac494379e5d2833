#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "node/shards/admission_control.h"
#include "node/shards/host/backlog_limits.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Measures the disk space of all queues, including those of followers, and lists the ones that the
/// routers must limit. Reactor thread only.
class BacklogMonitor {
 public:
  /// The references must outlive this object.
  BacklogMonitor(const storage::DiskDataCenter& disk, const ShardTable& shards,
                 const AdmissionControl& gate, Logger& log)
      : disk_(disk), shards_(shards), gate_(gate), log_(log) {}

  bool is_due(TimePoint now) const { return now >= next_step_; }
  /// Measures some shards, and decides after the last one. `self` is this node's id. Returns true
  /// if backlogs() has changed.
  bool step(const CatalogState& catalog, bool catalog_is_current, const std::string& self,
            TimePoint now);
  /// Returns NodeState.backlogs.
  const std::vector<v1::Backlog>& backlogs() const { return backlogs_; }

 private:
  /// The sums over the shards that have been measured since the last decision.
  struct Pass {
    ShardId next_shard{0};
    DiskUse use;
    std::uint64_t unwritten_bytes = 0;  // of the messages that have yet to enter segment files
    /// The queues of which this node has a copy that follows every change.
    std::set<QueueId> current;
  };

  /// Adds the shard to `pass_`. Returns the work done, counted in visited lanes.
  std::size_t measure(const Shard& shard, const CatalogState& catalog, bool is_current);
  /// Ends `pass_`, and returns the new list.
  std::vector<v1::Backlog> decide();
  void log_changes(const std::vector<v1::Backlog>& next, const CatalogState& catalog) const;

  const storage::DiskDataCenter& disk_;
  const ShardTable& shards_;
  const AdmissionControl& gate_;
  Logger& log_;
  TimePoint next_step_{};
  Pass pass_;
  std::uint64_t negligible_bytes_ = 0;  // smaller queues and partitions are only summed up
  BacklogLimits limits_;
  std::vector<v1::Backlog> backlogs_;
};

}  // namespace segue::node
