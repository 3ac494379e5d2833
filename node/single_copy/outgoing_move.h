#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "node/single_copy/local_shards.h"
#include "node/transfer/convergence.h"
#include "node/transfer/shard_sender.h"
#include "node/transfer/transfer_context.h"
#include "node/transfer/transfer_link.h"

namespace segue::node {

/// One attempt to move a shard away from this node. It may be destroyed in any phase. A sealed
/// shard then stays sealed until its record changes. Reactor thread only.
class OutgoingMove {
 public:
  /// `record` must describe a queued move of a serving shard. The references must outlive this
  /// object, and the shard must stay open.
  OutgoingMove(TransferContext& context, LocalShards& local, const v1::ShardPlacement& record);

  /// Reads the shard's record. Returns false if it ends the attempt, because the shard has moved or
  /// the operator has changed the move. Call before each step().
  bool follow_record();
  /// Advances the attempt. An error is final.
  Status step();
  TimePoint next_timer() const;

  /// Returns the record that the attempt runs under.
  const v1::ShardPlacement& record() const { return record_; }
  /// Adds the attempt's progress to `report`.
  void describe(v1::ShardReport& report) const;

 private:
  enum class Phase { kConnecting, kOffered, kCopying, kCatchingUp, kSealed };

  void offer();
  void claim();
  void begin();
  void catch_up();
  void seal();
  void hand_over();
  void enter(Phase phase);
  /// Returns how long the target has shown no progress.
  Duration stalled_for() const;
  /// Returns the value of stalled_for() at which the attempt fails.
  std::chrono::seconds stall_limit() const;
  std::uint64_t milliseconds_since(TimePoint start) const;

  TransferContext& context_;
  LocalShards& local_;
  v1::ShardPlacement record_;
  const ShardId shard_;
  const std::uint64_t copy_;
  TransferLink link_;
  Convergence convergence_;
  std::optional<ShardSender> sender_;  // set from kCopying on
  Phase phase_ = Phase::kConnecting;
  TimePoint began_{};
  TimePoint phase_began_{};
  TimePoint stepped_at_{};
  TimePoint caught_up_at_{};
};

}  // namespace segue::node
