#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "common/base/clock.h"

namespace segue {

/// A clock for an event loop that leaves out the time during which the loop did not run, for
/// example after SIGSTOP. A pause therefore makes no timeout expire. The loop must read the clock
/// several times per second, and must not compare its times with another clock's. Wall time is
/// unaffected. Not thread-safe.
class RunningClock final : public Clock {
 public:
  /// The most that the clock advances between two readings.
  static constexpr Duration kMaxStep = std::chrono::milliseconds(500);

  /// `source` must outlive this object.
  explicit RunningClock(const Clock& source)
      : source_(source), read_at_(source.now()), now_(read_at_) {}

  TimePoint now() const override {
    const TimePoint reading = source_.now();
    now_ += std::min(reading - read_at_, kMaxStep);
    read_at_ = reading;
    return now_;
  }
  std::int64_t wall_ms() const override { return source_.wall_ms(); }

 private:
  const Clock& source_;
  mutable TimePoint read_at_;
  mutable TimePoint now_;
};

}  // namespace segue
