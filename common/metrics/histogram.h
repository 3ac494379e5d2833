#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include "common/base/clock.h"

namespace segue::metrics {

/// Counts durations in fixed buckets from 100 microseconds to 30 seconds. Unlike prometheus-cpp's
/// histogram, it records a batch of messages with one call. Thread-safe and lock-free.
class Histogram {
 public:
  /// The inclusive upper bounds of the buckets. A further bucket holds all longer durations.
  static constexpr std::array<std::int64_t, 17> kBoundsMicroseconds = {
      100,     250,     500,     1'000,     2'500,     5'000,     10'000,     25'000,    50'000,
      100'000, 250'000, 500'000, 1'000'000, 2'500'000, 5'000'000, 10'000'000, 30'000'000};

  /// Records `times` events that each took `duration`.
  void observe(Duration duration, std::uint64_t times = 1) {
    const std::int64_t microseconds = duration / std::chrono::microseconds(1);
    const auto bucket =
        std::ranges::lower_bound(kBoundsMicroseconds, microseconds) - kBoundsMicroseconds.begin();
    counts_[static_cast<std::size_t>(bucket)].fetch_add(times, std::memory_order_relaxed);
    microseconds_.fetch_add(static_cast<std::uint64_t>(microseconds) * times,
                            std::memory_order_relaxed);
  }

  std::uint64_t count(std::size_t bucket) const { return counts_[bucket].load(); }
  double sum_seconds() const { return static_cast<double>(microseconds_.load()) / 1e6; }

 private:
  std::array<std::atomic<std::uint64_t>, kBoundsMicroseconds.size() + 1> counts_{};
  std::atomic<std::uint64_t> microseconds_{0};
};

}  // namespace segue::metrics
