#pragma once

#include <map>
#include <set>
#include <string>

#include "node/transfer/transfer_context.h"

namespace segue::node {

/// Makes this node's copies of shards agree with the placement records. This is the only class that
/// starts serving a shard or deletes one, at startup as well as after a move. Reactor thread only.
class LocalShards {
 public:
  /// `context` must outlive this object. Stop the disk before destroying it.
  explicit LocalShards(TransferContext& context) : context_(context) {}

  /// Schedules a comparison of the shard with its record. Call when either has changed.
  void review(ShardId shard) { unsettled_.insert(shard); }
  /// Acts on the scheduled shards. Those that have to wait remain scheduled.
  void step();

  /// Returns true while the shard's files are being deleted. It must not be opened meanwhile.
  bool is_dropping(ShardId shard) const { return dropping_.contains(shard); }
  /// Keeps the unlogged state of a sealed shard until this node serves or deletes the shard.
  void keep_handover(ShardId shard, v1::ShardHandover handover);
  /// Returns why this node must not serve a shard that is placed on it, or OK. SHARD_UNAVAILABLE
  /// means that it waits for the store, and CORRUPTION that the operator must act.
  Status why_not_served(const v1::ShardPlacement& record) const;
  /// Makes the data that this node has for its shards, if any, the copies that the records name.
  /// Blocks, and calls `poll_disk` until the storage calls have completed.
  Status accept_loss(const std::function<void()>& poll_disk);

 private:
  // These return false if they must be called again.
  bool serve(const v1::ShardPlacement& record);
  bool dismiss_previous_node(const v1::ShardPlacement& record);
  bool release(const v1::ShardPlacement& record);
  bool fence(const v1::ShardPlacement& record);

  Status lead(const v1::ShardPlacement& record);
  void drop(ShardId shard, std::uint64_t version);

  TransferContext& context_;
  std::set<ShardId> unsettled_;
  std::set<ShardId> dropping_;
  std::set<ShardId> reported_;  // shards whose lost copy has been logged
  TimePoint next_drop_{};
  std::map<ShardId, v1::ShardHandover> handovers_;
};

}  // namespace segue::node
