#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

namespace segue {

using Duration = std::chrono::nanoseconds;
/// A point on the monotonic clock. Only differences are meaningful.
using TimePoint = std::chrono::time_point<std::chrono::steady_clock, Duration>;

/// Limits an application's timeout to between 0 and 20 years. The largest timeout then means for
/// ever, instead of overflowing when it is converted to a Duration or added to a TimePoint.
constexpr std::chrono::milliseconds bounded_timeout(std::chrono::milliseconds timeout) {
  return std::clamp<std::chrono::milliseconds>(timeout, {}, std::chrono::years(20));
}

/// A source of time that tests can replace with a fake. Deterministic state machines do not use a
/// Clock: their callers pass in the current time.
class Clock {
 public:
  virtual ~Clock() = default;
  /// Returns the monotonic time.
  virtual TimePoint now() const = 0;
  /// Returns the Unix time in milliseconds, which may jump in either direction.
  virtual std::int64_t wall_ms() const = 0;
  /// Returns the length of a pause that now() left out within the last few seconds, or 0. See
  /// RunningClock.
  virtual Duration recent_pause() const { return {}; }
  /// Returns the length of all pauses that now() has left out so far.
  virtual Duration total_pause() const { return {}; }
};

/// The operating system's clocks. Thread-safe.
class SystemClock final : public Clock {
 public:
  TimePoint now() const override { return std::chrono::steady_clock::now(); }
  std::int64_t wall_ms() const override {
    return std::chrono::duration_cast<std::chrono::milliseconds>(
               std::chrono::system_clock::now().time_since_epoch())
        .count();
  }
};

}  // namespace segue
