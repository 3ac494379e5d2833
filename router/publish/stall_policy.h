#pragma once

// Decides what happens to a publish that cannot be stored at present. The places where publishes
// wait only find the cause, and carry out the result. See docs/design/flow-control.md.

#include <cstdint>

#include "common/base/clock.h"

namespace segue::router {

/// The policy of a publish, which follows from what its client can learn about the outcome.
enum class WhenStalled : std::uint8_t {
  /// It is rejected, at once for lack of space and otherwise after a timeout. Its client learns of
  /// that, and can repeat it.
  kReject,
  /// It waits for as long as the cause lasts. Its session counts as blocked from the moment at
  /// which the publish would otherwise be rejected.
  kBlock,
  /// It waits too, but in HeldPublishes, and is dropped if that is full. For MQTT's QoS 0.
  kHold,
  /// Like kHold, for retained messages and their copies.
  kHoldRetained,
};

inline bool may_be_held(WhenStalled when) {
  return when == WhenStalled::kHold || when == WhenStalled::kHoldRetained;
}

enum class StallCause : std::uint8_t {
  kShardUnavailable,  // its shard is down, paused or short of memory
  kDiskFull,          // its shard's leader refuses publishes for lack of space
  kFollowerFull,      // its shard waits for a follower that lacks space
  kVhostFull,         // its virtual host has reached max_bytes
  kBacklog,           // one of its queues is stopped (see StoppedQueues)
  kAllowance,         // unanswered publishes could use up what one of its queues may still grow
  kCatalog,           // its routes may depend on a change that this router's catalog lacks
  kResize,            // the session's publishes to the queue's earlier partitions are unanswered
};

/// The times that decide_stall() compares with its timeouts. A caller passes Duration::max() to end
/// a wait at once, for example because the publish's session has closed.
struct TimeWaited {
  /// How long this publish has waited without any progress.
  Duration publish{};
  /// How long the cause has lasted, for any publish.
  Duration cause{};
  /// How long its shard has been down, or Duration::min() if it is not down.
  Duration shard_down = Duration::min();
};

enum class StallAction : std::uint8_t {
  kWait,
  kBlock,        // it waits, and its session counts as blocked
  kHoldOrWait,   // it moves to HeldPublishes if that has room
  kHoldOrDrop,   // the same, but it is lost otherwise
  kReject,       // its client is sent an error
  kRouteAnyway,  // it takes the bindings that the router knows
};

struct StallPlan {
  StallAction action = StallAction::kWait;
  /// True if its copies for temporary queues are dropped first.
  bool drops_temporary_copies = false;
};

/// Returns what to do with a stalled publish. `timeout` is timeouts.shard_unavailable_timeout.
StallPlan decide_stall(WhenStalled policy, StallCause cause, const TimeWaited& waited,
                       Duration timeout);

}  // namespace segue::router
