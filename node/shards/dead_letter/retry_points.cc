#include "node/shards/dead_letter/retry_points.h"

#include <algorithm>
#include <utility>

namespace segue::node {

namespace {

/// The retry passes this many dead letters before newly due retry points may rewind the cursor.
/// Otherwise, targets that stay full could starve a target that has recovered.
constexpr std::uint64_t kLettersBeforeRewind = 64;
constexpr std::uint64_t kRetryPointWork = 4;

}  // namespace

std::uint64_t RetryPoints::position(const Point& point) const {
  return point.state == State::kRetrying ? std::max(point.from, cursor_) : point.from;
}

void RetryPoints::defer(Destination destination, std::uint64_t number, Cause cause, TimePoint now) {
  const auto [at, added] = points_.try_emplace(destination);
  Point& entry = at->second;
  entry.from = added ? number : std::min(position(entry), number);
  if (entry.state != State::kRetrying) return;
  cursor_is_stale_ = cursor_is_stale_ || !added;
  const bool advanced = entry.from > std::exchange(entry.failed_at, entry.from);
  entry.backoff = cause == Cause::kFull && !advanced
                      ? std::clamp(entry.backoff * 2, kMinForwardBackoff, kMaxForwardBackoff)
                      : kMinForwardBackoff;
  // Retry even if the shard stays unavailable, because the bindings may now route elsewhere.
  entry.due_at = now + (cause == Cause::kUnavailable ? kMaxForwardBackoff : entry.backoff);
  entry.cause = cause;
  entry.state = State::kBackoff;
}

bool RetryPoints::blocks(Destination destination, std::uint64_t number, bool retry) const {
  const auto at = points_.find(destination);
  if (at == points_.end() || number < position(at->second)) return false;
  return !retry || at->second.state != State::kRetrying;
}

bool RetryPoints::review(TimePoint now, const std::function<bool(ShardId)>& available) {
  for (auto& [destination, entry] : points_) {
    if (entry.state != State::kBackoff) continue;
    if (now >= entry.due_at ||
        (entry.cause == Cause::kUnavailable && available(destination.shard))) {
      entry.state = State::kDue;
      any_due_ = true;
    }
  }
  return any_due_ || any_retrying_;
}

bool RetryPoints::prepare_retry(RoutingBudget& budget) {
  if (std::exchange(cursor_is_stale_, false)) {
    budget.spend(kRetryPointWork * points_.size());
    std::uint64_t lowest = UINT64_MAX;
    for (const auto& [destination, entry] : points_) {
      if (entry.state == State::kRetrying) lowest = std::min(lowest, position(entry));
    }
    any_retrying_ = lowest != UINT64_MAX;
    if (any_retrying_) cursor_ = lowest;
  }
  if (!any_due_ || (any_retrying_ && passed_ < kLettersBeforeRewind)) return any_retrying_;
  budget.spend(kRetryPointWork * points_.size());
  std::uint64_t lowest = UINT64_MAX;
  for (auto& [destination, entry] : points_) {
    if (entry.state == State::kBackoff) continue;
    entry.from = position(entry);
    entry.state = State::kRetrying;
    lowest = std::min(lowest, entry.from);
  }
  cursor_ = lowest;
  passed_ = 0;
  any_due_ = false;
  any_retrying_ = true;
  return true;
}

void RetryPoints::pass(std::uint64_t number) {
  cursor_ = number + 1;
  ++passed_;
}

void RetryPoints::release() {
  std::erase_if(points_, [](const auto& entry) { return entry.second.state == State::kRetrying; });
  any_retrying_ = false;
}

}  // namespace segue::node
