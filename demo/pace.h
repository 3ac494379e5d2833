#pragma once

#include <condition_variable>
#include <cstdint>
#include <mutex>

#include "common/base/clock.h"

namespace segue::demo {

/// A rate limiter shared by all producers. It also caps the total number of messages. The demo
/// raises that cap in stages, so that publishing cannot finish before all failures are injected.
///
/// Thread-safe.
class Pace {
 public:
  /// Allows `per_second` messages per second, counted from `now`. Requires `per_second` >= 1.
  Pace(std::uint64_t per_second, TimePoint now) : per_second_(per_second), start_(now) {}

  /// Blocks until publishing is allowed, and returns how many messages (1 to `wanted`) the caller
  /// must publish. Returns 0 after stop().
  std::uint64_t take(std::uint64_t wanted);
  /// Sets the cap on the total number of messages, which is initially 0.
  void set_limit(std::uint64_t messages);
  /// Removes the per-second limit. The total set by set_limit() still applies.
  void lift_rate();
  /// Makes all current and future calls to take() return 0.
  void stop();

  /// Returns the total number of messages allowed up to `now`.
  std::uint64_t allowed(TimePoint now) const;

 private:
  std::uint64_t allowed_locked(TimePoint now) const;

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  const std::uint64_t per_second_;
  TimePoint start_;
  std::uint64_t limit_ = 0;
  std::uint64_t taken_ = 0;
  bool rate_limited_ = true;
  bool stopped_ = false;
};

}  // namespace segue::demo
