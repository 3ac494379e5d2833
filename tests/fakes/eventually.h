#pragma once

#include <algorithm>
#include <chrono>
#include <thread>

namespace segue {

/// Polls `condition` with exponential backoff until it returns true.
///
/// Returns false if the condition is still false after `timeout`. The default timeout is long
/// enough for a loaded machine, so only a failing test waits for it.
template <typename Condition>
[[nodiscard]] bool eventually(Condition&& condition,
                              std::chrono::milliseconds timeout = std::chrono::seconds(60)) {
  constexpr std::chrono::microseconds kMaxBackoff{10'000};
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  std::chrono::microseconds backoff{50};
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= deadline) return false;
    std::this_thread::sleep_for(backoff);
    backoff = std::min(backoff * 2, kMaxBackoff);
  }
  return true;
}

}  // namespace segue
