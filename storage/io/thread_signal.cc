#include "storage/io/thread_signal.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <ctime>

namespace segue::storage {

static_assert(sizeof(std::atomic<std::uint32_t>) == sizeof(std::uint32_t));

void ThreadSignal::notify() {
  if (state_.exchange(kNotified, std::memory_order_acq_rel) != kSleeping) return;
  ::syscall(SYS_futex, &state_, FUTEX_WAKE_PRIVATE, 1, nullptr, nullptr, 0);
}

void ThreadSignal::wait(std::optional<std::chrono::nanoseconds> timeout) {
  std::uint32_t quiet = kQuiet;
  if (state_.compare_exchange_strong(quiet, kSleeping, std::memory_order_acq_rel)) {
    timespec limit{};
    if (timeout) {
      const auto count = timeout->count() > 0 ? timeout->count() : 0;
      limit.tv_sec = static_cast<std::time_t>(count / 1'000'000'000);
      limit.tv_nsec = static_cast<long>(count % 1'000'000'000);
    }
    // A concurrent notify() cannot be missed: the futex sleeps only if the state is still
    // kSleeping.
    ::syscall(SYS_futex, &state_, FUTEX_WAIT_PRIVATE, kSleeping, timeout ? &limit : nullptr,
              nullptr, 0);
  }
  state_.exchange(kQuiet, std::memory_order_acq_rel);
}

}  // namespace segue::storage
