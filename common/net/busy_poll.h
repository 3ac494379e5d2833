#pragma once

#include <chrono>

#include "common/base/clock.h"

namespace segue {

/// Decides how long an event loop polls for input before it sleeps. Waking an idle CPU can take
/// longer than handling a message, especially in a virtual machine. Not thread-safe.
class BusyPoll {
 public:
  /// A `limit` of zero disables busy polling.
  explicit BusyPoll(Duration limit) : limit_(limit) {}

  /// Returns how long a wait that starts at `now` may poll.
  Duration budget(TimePoint now) const {
    return active_ && now >= paused_until_ ? limit_ : Duration::zero();
  }
  /// Records the length of a wait. After a long one, input is too rare to be worth polling for.
  /// The few frames of a round of heartbeats in an idle cluster are not worth it either.
  void on_waited(Duration waited) {
    if (waited >= kIdleWait) {
      ignored_waits_ = kWaitsAfterIdle;
    } else if (ignored_waits_ > 0) {
      --ignored_waits_;
    }
    active_ = ignored_waits_ == 0 && waited < kActiveFactor * limit_;
  }
  /// Records that yielding the CPU took `lost`. A long delay means that other work competes for the
  /// CPU. Sleeping is then faster, because the scheduler prefers a thread that has just woken.
  void on_yielded(TimePoint now, Duration lost) {
    if (lost > kCompetitionDelay) paused_until_ = now + kPauseFactor * lost;
  }

 private:
  static constexpr int kActiveFactor = 4;
  static constexpr int kPauseFactor = 20;
  static constexpr int kWaitsAfterIdle = 8;
  static constexpr Duration kIdleWait = std::chrono::milliseconds(50);
  static constexpr Duration kCompetitionDelay = std::chrono::milliseconds(1);

  Duration limit_;
  bool active_ = false;
  int ignored_waits_ = 0;
  TimePoint paused_until_{};
};

}  // namespace segue
