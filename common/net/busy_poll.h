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
  void on_waited(Duration waited) { active_ = waited < kActiveFactor * limit_; }
  /// Records that yielding the CPU took `lost`. A long delay means that other work competes for the
  /// CPU. Sleeping is then faster, because the scheduler prefers a thread that has just woken.
  void on_yielded(TimePoint now, Duration lost) {
    if (lost > kCompetitionDelay) paused_until_ = now + kPauseFactor * lost;
  }

 private:
  static constexpr int kActiveFactor = 4;
  static constexpr int kPauseFactor = 20;
  static constexpr Duration kCompetitionDelay = std::chrono::milliseconds(1);

  Duration limit_;
  bool active_ = false;
  TimePoint paused_until_{};
};

}  // namespace segue
