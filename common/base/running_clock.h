#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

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
    const Duration step = reading - std::exchange(read_at_, reading);
    now_ += std::min(step, kMaxStep);
    if (step - kMaxStep > recent_pause()) {
      pause_ = step - kMaxStep;
      forget_pause_at_ = now_ + kPauseMemory;
    }
    return now_;
  }
  std::int64_t wall_ms() const override { return source_.wall_ms(); }
  Duration recent_pause() const override { return now_ < forget_pause_at_ ? pause_ : Duration{}; }
  Duration total_pause() const override { return read_at_ - now_; }

 private:
  static constexpr Duration kPauseMemory = std::chrono::seconds(5);

  const Clock& source_;
  mutable TimePoint read_at_;
  mutable TimePoint now_;
  mutable Duration pause_{};
  mutable TimePoint forget_pause_at_{};
};

}  // namespace segue
