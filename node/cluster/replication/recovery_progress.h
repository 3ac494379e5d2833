#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "node/cluster/replication/rebuild.h"
#include "node/cluster/replication/replica.h"
#include "node/cluster/transfer/progress_meter.h"

namespace segue::node {

/// Measures how fast out-of-sync followers catch up, and how far the moves have come, for the
/// shards that this node leads. Reactor thread only.
class RecoveryProgress {
 public:
  /// `rebuild` is the node's running rebuild. The references must outlive this object.
  RecoveryProgress(const ReplicationContext& context, const std::optional<Rebuild>& rebuild)
      : context_(context), rebuild_(rebuild) {}

  /// Samples the lag of each out-of-sync follower, at most once per ProgressMeter::kInterval.
  void on_tick(std::deque<Replica>& replicas);
  /// Adds each follower's catch-up rate and remaining snapshot bytes to `report`.
  void describe(v1::ReplicaReport& report) const;
  /// Keeps the progress of the running rebuild for describe_move(). Call before destroying it.
  void on_rebuild_ended(const Status& outcome);
  /// Replaces the progress in `report`, which describes a queued move, with that of the copies for
  /// which the move waits. `leader` is null unless this node leads the shard.
  void describe_move(const ReplicaLeader* leader, v1::ShardReport& report) const;

 private:
  using Meters = std::map<std::pair<std::uint32_t, std::string>, ProgressMeter>;
  using CopyKey = std::pair<ShardId, std::uint64_t>;

  /// The state of a copy's snapshot, over all attempts.
  struct Snapshot {
    std::uint64_t copied_bytes = 0;
    TimePoint began = TimePoint::max();
    std::string problem = {};  // why the last attempt has ended, if it was not complete
  };

  /// Returns null unless a snapshot of `shard` is being sent to `node`.
  const ShardSender* sender_to(ShardId shard, const std::string& node) const;
  Snapshot snapshot_of(const CopyKey& key) const;
  std::uint64_t catch_up_speed(ShardId shard, const std::string& node) const;

  const ReplicationContext& context_;
  const std::optional<Rebuild>& rebuild_;
  Meters meters_;                          // by shard and node
  std::map<CopyKey, Snapshot> snapshots_;  // the ended attempts of the shards that have a move
  TimePoint next_sample_{};
};

}  // namespace segue::node
