#pragma once

#include <cstdint>

#include "node/cluster/single_copy/local_shards.h"
#include "node/cluster/transfer/shard_sender.h"

namespace segue::node {

/// One attempt to move a shard away from this node. It may be destroyed in any phase. A sealed
/// shard then stays sealed until its record changes. Reactor thread only.
class OutgoingMove {
 public:
  /// `record` must describe a queued move of a serving shard. The references must outlive this
  /// object, and the shard must stay open.
  OutgoingMove(SingleCopyContext& context, LocalShards& local, const v1::ShardPlacement& record);

  /// Reads the shard's record. Returns false if it ends the attempt, because the shard has moved or
  /// the operator has changed the move. Call before each step().
  bool follow_record();
  /// Advances the attempt. An error is final.
  Status step();
  TimePoint next_timer() const { return sender_.next_timer(); }

  /// Returns the record that the attempt runs under.
  const v1::ShardPlacement& record() const { return record_; }
  /// Adds the attempt's progress to `report`.
  void describe(v1::ShardReport& report) const;

 private:
  enum class Phase { kOffering, kCopying, kCatchingUp, kSealed };

  void claim();
  void begin();
  void catch_up();
  void seal();
  void hand_over();
  std::uint64_t milliseconds_since(TimePoint start) const;

  SingleCopyContext& context_;
  LocalShards& local_;
  v1::ShardPlacement record_;
  const ShardId shard_;
  const std::uint64_t copy_;
  ShardSender sender_;
  Phase phase_ = Phase::kOffering;
  TimePoint sealed_at_{};
};

}  // namespace segue::node
