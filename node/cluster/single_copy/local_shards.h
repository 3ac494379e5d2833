#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/base/step.h"
#include "node/cluster/single_copy/single_copy_context.h"
#include "node/cluster/transfer/transfer_owner.h"

namespace segue::node {

/// Makes this node's single copies agree with the placement records. This is the only class that
/// starts serving one or deletes one, at startup as well as after a move. Reactor thread only.
class LocalShards final : public TransferOwner {
 public:
  /// `context` must outlive this object. Stop the disk before destroying it.
  explicit LocalShards(SingleCopyContext& context) : context_(context) {}

  /// Schedules a comparison of the shard with its record. Call when either has changed.
  void review(ShardId shard) { unsettled_.insert(shard); }
  /// Acts on the scheduled shards. Those that have to wait remain scheduled.
  void step();

  /// Returns the copy that a move to this node may create. Its id is 0 while the move is queued.
  std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const override;
  Status append(const storage::ReplayedRecord& entry) override {
    return context_.host.append(entry);
  }
  /// Keeps the unlogged state of a sealed shard until this node serves or deletes the shard.
  void keep_handover(ShardId shard, v1::ShardHandover&& handover) override;
  /// Removes and returns the state saved by keep_handover(). Returns nullopt if there is none, or
  /// if entries were logged after the seal, which makes the state outdated.
  std::optional<v1::ShardHandover> take_handover(ShardId shard);
  void on_transfer_ended(ShardId shard) override { review(shard); }

  /// Returns why this node must not serve a shard that is placed on it, or OK. SHARD_UNAVAILABLE
  /// means that it waits for the store, and CORRUPTION that the operator must act.
  Status why_not_served(const v1::ShardPlacement& record) const;
  /// Makes the data that this node has for its shards, if any, the copies that the records name.
  /// Blocks, and calls `poll_disk` until the storage calls have completed.
  Status accept_loss(const std::function<void()>& poll_disk);

 private:
  Step serve(const v1::ShardPlacement& record);
  Step dismiss_previous_node(const v1::ShardPlacement& record);
  Step release(const v1::ShardPlacement& record);
  Step fence(const v1::ShardPlacement& record);

  Status lead(const v1::ShardPlacement& record);
  const v1::ShardHandover* handover_of(ShardId shard) const;
  void drop(ShardId shard, std::uint64_t version);

  SingleCopyContext& context_;
  std::set<ShardId> unsettled_;
  std::set<ShardId> reported_;  // shards whose lost copy has been logged
  TimePoint next_drop_{};
  std::map<ShardId, v1::ShardHandover> handovers_;
};

}  // namespace segue::node
