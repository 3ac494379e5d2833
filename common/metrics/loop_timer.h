#pragma once

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/clock.h"

namespace segue::metrics {

/// Finds the iteration of an event loop that took the most CPU time. Not thread-safe.
class LoopTimer {
 public:
  /// Reading a thread's CPU time takes a system call, so the iterations within this interval are
  /// measured together. The result can therefore be too high by this much.
  static constexpr Duration kResolution = std::chrono::milliseconds(5);
  /// An iteration is remembered for at least one window, and at most two.
  static constexpr Duration kWindow = std::chrono::minutes(1);

  /// Call once per iteration. `cpu_time` returns the total CPU time of the loop's thread.
  template <typename CpuTime>
  void on_iteration(TimePoint now, const CpuTime& cpu_time) {
    if (now < measured_at_ + kResolution) return;
    const Duration total = cpu_time();
    const Duration used = total - std::exchange(cpu_time_, total);
    // The first reading includes the start of the process.
    if (std::exchange(measured_at_, now) == TimePoint::min()) return;
    if (now >= window_end_) {
      previous_ = std::exchange(current_, {});
      window_end_ = now + kWindow;
    }
    current_ = std::max(current_, used);
  }

  Duration longest() const { return std::max(current_, previous_); }

 private:
  TimePoint measured_at_ = TimePoint::min();
  Duration cpu_time_{};
  TimePoint window_end_{};
  Duration current_{};
  Duration previous_{};
};

}  // namespace segue::metrics
