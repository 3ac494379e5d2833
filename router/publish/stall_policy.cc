#include "router/publish/stall_policy.h"

#include <chrono>

namespace segue::router {

namespace {

// A shard pauses for less than this in a move, which is not worth holding a publish for.
constexpr Duration kUnheldStall = std::chrono::seconds(1);
// While HeldPublishes is full, a shard may stall for this long before messages are dropped. Until
// then, their sessions slow down, so that a failover or a burst loses nothing.
constexpr Duration kLosslessStall = std::chrono::seconds(5);

bool is_lack_of_space(StallCause cause) {
  return cause == StallCause::kDiskFull || cause == StallCause::kFollowerFull ||
         cause == StallCause::kVhostFull || cause == StallCause::kBacklog;
}

StallAction action_without_rejection(WhenStalled policy, StallCause cause, Duration lasted,
                                     Duration timeout) {
  using enum StallAction;
  // The router closes blocked sessions if there are too many, so a short outage blocks none.
  if (is_lack_of_space(cause) || lasted >= timeout) {
    if (policy == WhenStalled::kBlock) return kBlock;
    // A publish must be routed before it can be held.
    return cause == StallCause::kCatalog ? kRouteAnyway : kHoldOrDrop;
  }
  // Do not hold a retained message early. MessageSender needs its real outcome, because it repeats
  // the message if its copy was stored late.
  if (policy != WhenStalled::kHold || cause != StallCause::kShardUnavailable) return kWait;
  return lasted >= kLosslessStall ? kHoldOrDrop : lasted >= kUnheldStall ? kHoldOrWait : kWait;
}

}  // namespace

StallPlan decide_stall(WhenStalled policy, StallCause cause, const TimeWaited& waited,
                       Duration timeout) {
  if (policy == WhenStalled::kReject) {
    // Another follower may take the place of a full one.
    const bool is_final = is_lack_of_space(cause) && cause != StallCause::kFollowerFull;
    return {is_final || waited.publish >= timeout ? StallAction::kReject : StallAction::kWait};
  }
  // Measure from the start of the cause, not of each publish. Otherwise a broadcast would advance
  // by only one window per
  // timeout, and clients that reconnect would never count as blocked.
  return {action_without_rejection(policy, cause, waited.cause, timeout),
          waited.shard_down >= timeout};
}

}  // namespace segue::router
