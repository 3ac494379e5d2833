#include "common/service/busy_polling.h"

#include <sched.h>

#include <algorithm>
#include <atomic>
#include <utility>

namespace segue {
namespace {

// A wait that sleeps also includes the wake-ups of all threads, which polling would save.
constexpr Duration kShortSleep = 3 * BusyPolling::kMaxPoll;
constexpr Duration kRetryInterval = std::chrono::milliseconds(100);
// More work or more events than this mean a sync of the disk, or a batch. Polling would then save
// little, and would make the batches smaller.
constexpr Duration kShortWork = BusyPolling::kMaxPoll;
constexpr int kMaxLoneEvents = 2;
// Another thread that keeps the core for this long needs it for more than one message.
constexpr Duration kLongYield = std::chrono::microseconds(500);
constexpr Duration kRepeatedYield = std::chrono::milliseconds(20);
// A yield delays this thread, so the pause is this many times as long as the yield.
constexpr int kPauseFactor = 100;
constexpr Duration kMaxPause = std::chrono::seconds(2);
// The event loop, up to four threads of ZeroMQ, and the threads for the disk.
constexpr int kMaxBusyThreads = 8;

// This is a global, because ZeroMQ's threads call epoll_wait() without any context.
std::atomic<bool> polling_is_enabled{false};  // NOLINT(*-avoid-non-const-global-variables)

}  // namespace

void BusyPolling::on_wait(TimePoint start, TimePoint end, int events) {
  int change = end - start <= (is_polling_ ? kMaxPoll : kShortSleep) ? 1 : -kLongWaitCost;
  if (start - last_wait_end_ > kShortWork || events > kMaxLoneEvents) change = -kBatchCost;
  last_wait_end_ = end;
  score_ = std::clamp(score_ + change, 0, kMaxScore);
  if (is_polling_ && score_ == 0) {
    is_polling_ = false;
    // Polling pays only if the other threads on a message's path poll too. Rounding makes them all
    // try again at the same time.
    const Duration into_interval = end.time_since_epoch() % kRetryInterval;
    paused_until_ = std::max(paused_until_, end - into_interval + kRetryInterval);
  } else if (score_ == kMaxScore && end >= paused_until_) {
    is_polling_ = true;
  }
}

void BusyPolling::on_yield(TimePoint start, TimePoint end) {
  if (end - start <= kLongYield) return;
  // Even an idle machine runs a short background task now and then.
  if (start < std::exchange(last_long_yield_, end) + kRepeatedYield)
    paused_until_ = end + std::min<Duration>(kPauseFactor * (end - start), kMaxPause);
}

bool has_cpu_for_polling(int cores, std::optional<double> quota) {
  // On one core, the awaited thread cannot run while this one polls.
  return cores > 1 && (!quota || *quota >= std::min(cores, kMaxBusyThreads));
}

void set_busy_polling(bool enabled) {
  polling_is_enabled.store(enabled, std::memory_order_relaxed);
}

int epoll_wait_with_polling(int epoll, epoll_event* events, int capacity, int timeout_ms) {
  // The servers replace epoll_wait() with this function, so it must not call that.
  const auto wait = [&](int ms) { return ::epoll_pwait(epoll, events, capacity, ms, nullptr); };
  if (timeout_ms == 0 || !polling_is_enabled.load(std::memory_order_relaxed))
    return wait(timeout_ms);
  thread_local BusyPolling polling;
  const auto now = [] { return SystemClock().now(); };
  const TimePoint start = now();
  int count = 0;
  for (TimePoint time = start; polling.should_poll(time) && time < start + BusyPolling::kMaxPoll;) {
    count = wait(0);
    if (count != 0) break;
    const TimePoint before = time;
    ::sched_yield();
    time = now();
    polling.on_yield(before, time);
  }
  if (count == 0) count = wait(timeout_ms);
  polling.on_wait(start, now(), count);
  return count;
}

}  // namespace segue
