#pragma once

#include <chrono>

#include "common/base/loop_time.h"

namespace segue::router {

/// Notices when the process was paused. The event loop's clock skips a pause (see RunningClock), so
/// wall time jumps ahead of it. Not thread-safe.
class PauseDetector {
 public:
  /// `time` must outlive this object.
  explicit PauseDetector(const LoopTime& time) : time_(time), previous_(time) {}

  /// Compares the two clocks. Call it on every tick.
  void update() {
    const Duration skipped =
        std::chrono::milliseconds(time_.wall_ms - previous_.wall_ms) - (time_.now - previous_.now);
    previous_ = time_;
    if (skipped <= pause_ && time_.now < remember_until_) return;
    pause_ = skipped;
    remember_until_ = time_.now + kMemory;
  }
  /// Returns true if a pause longer than `duration` ended within the last few seconds.
  bool was_paused_for(Duration duration) {
    update();
    return pause_ > duration;
  }

 private:
  static constexpr Duration kMemory = std::chrono::seconds(5);

  const LoopTime& time_;
  LoopTime previous_;
  Duration pause_{};
  TimePoint remember_until_{};
};

}  // namespace segue::router
