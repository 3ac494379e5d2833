#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <optional>

namespace segue::storage {

/// Wakes a single waiting thread. A notify() that precedes wait() is not lost.
class ThreadSignal {
 public:
  /// Wakes the waiter. Makes a system call only if the waiter is asleep. Thread-safe.
  void notify();
  /// Blocks until notify() has been called since the previous wait(), or until the optional
  /// `timeout` expires. May return spuriously. Only one thread may wait.
  void wait(std::optional<std::chrono::nanoseconds> timeout);

 private:
  enum State : std::uint32_t { kQuiet, kNotified, kSleeping };
  std::atomic<std::uint32_t> state_{kQuiet};
};

}  // namespace segue::storage
