#pragma once

// Waking a thread costs more than handling a message, so a thread that expects an event soon polls
// for it instead of sleeping. See docs/decisions/0061-fewer-wake-ups.md.

#include <sys/epoll.h>

#include <chrono>
#include <optional>

#include "common/base/clock.h"

namespace segue {

/// Decides whether one thread polls before it sleeps. Does no I/O. Not thread-safe.
class BusyPolling {
 public:
  /// The longest time that one wait polls.
  static constexpr Duration kMaxPoll = std::chrono::microseconds(100);

  /// Returns true if the wait that starts at `now` should poll.
  bool should_poll(TimePoint now) const { return is_polling_ && now >= paused_until_; }
  /// Records a wait, whether it polled or slept, and the number of its events.
  void on_wait(TimePoint start, TimePoint end, int events);
  /// Records that the thread has offered its core to others while it polled.
  void on_yield(TimePoint start, TimePoint end);

 private:
  // A short wait adds 1 to the score. Polling starts at the highest score and ends at 0. So a few
  // long waits do not end it, but it does not last if more than a quarter of the waits are long.
  static constexpr int kLongWaitCost = 3;
  static constexpr int kBatchCost = 12;
  static constexpr int kMaxScore = 24;

  int score_ = 0;
  bool is_polling_ = false;
  TimePoint last_wait_end_{};
  TimePoint last_long_yield_{};
  TimePoint paused_until_{};
};

/// Returns true if a process may poll. `cores` is the size of its CPU affinity, and `quota` its
/// cgroup's CPU limit in cores.
bool has_cpu_for_polling(int cores, std::optional<double> quota);

/// Turns polling on or off for all threads. It is off at first. Thread-safe.
void set_busy_polling(bool enabled);

/// Behaves like epoll_wait(), but polls first if this thread's BusyPolling says so.
int epoll_wait_with_polling(int epoll, epoll_event* events, int capacity, int timeout_ms);

}  // namespace segue
