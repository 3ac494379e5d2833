#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/routing/routing_budget.h"

namespace segue::node {

/// The limits of the backoff before dead letters are resent.
inline constexpr Duration kMinForwardBackoff = std::chrono::milliseconds(50);
inline constexpr Duration kMaxForwardBackoff = std::chrono::seconds(1);

/// Tracks the destinations that have missed some of a lane's dead letters. Each has a *retry
/// point*: the first dead-letter number that it may lack. The destination must receive that dead
/// letter and all later ones in order, so one number suffices however many are waiting.
///
/// When their backoff has elapsed, retry points share one retry cursor, which reads the waiting
/// dead letters again. Reactor thread only.
class RetryPoints {
 public:
  /// A target queue, or all queues of a shard if `queue` is 0.
  struct Destination {
    ShardId shard;
    QueueId queue{0};

    // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
    auto operator<=>(const Destination&) const = default;
  };
  /// The placeholder destination of unroutable dead letters.
  static constexpr Destination kNowhere{ShardId{UINT16_MAX}, QueueId{0}};

  enum class Cause : std::uint8_t { kUnavailable, kFull, kUnroutable };

  std::size_t size() const { return points_.size(); }
  bool contains(Destination destination) const { return points_.contains(destination); }
  /// Defers dead letter `number` and all later ones for `destination` until a retry.
  void defer(Destination destination, std::uint64_t number, Cause cause, TimePoint now);
  /// Returns true if dead letter `number` must wait, because it could overtake an earlier one.
  /// `retry` is true if the caller is the retry scan.
  bool blocks(Destination destination, std::uint64_t number, bool retry) const;

  /// Marks retry points as due if their backoff has elapsed or their shard has become available.
  /// Returns true if there are dead letters to retry.
  bool review(TimePoint now, const std::function<bool(ShardId)>& available);
  /// Moves the retry cursor to the first dead letter that should be retried. Returns false if there
  /// is none. The cursor can move backwards, so first finish sending the current dead letter to all
  /// its targets.
  bool prepare_retry(RoutingBudget& budget);
  std::uint64_t cursor() const { return cursor_; }
  /// Moves the retry cursor past dead letter `number`.
  void pass(std::uint64_t number);
  /// Removes the retry points that were being retried. Call when the retry has reached the head
  /// scan.
  void release();

 private:
  enum class State : std::uint8_t { kBackoff, kDue, kRetrying };
  struct Point {
    std::uint64_t from = 0;
    std::uint64_t failed_at = 0;  // the value of `from` when the last backoff began
    TimePoint due_at{};
    Duration backoff{};
    Cause cause = Cause::kUnavailable;
    State state = State::kRetrying;
  };

  /// Returns the first dead-letter number that the destination may lack.
  std::uint64_t position(const Point& point) const;

  std::map<Destination, Point> points_;
  std::uint64_t cursor_ = 0;
  std::uint64_t passed_ = 0;  // dead letters passed since due retry points last joined the retry
  bool any_retrying_ = false;
  bool any_due_ = false;
  bool cursor_is_stale_ = false;
};

}  // namespace segue::node
