#pragma once

#include <chrono>
#include <cstdint>

#include "cli/load/latency_histogram.h"

namespace segue::bench {

/// The times of publishes of which one is due each millisecond, whatever became of those before.
/// How long one takes counts from when it was due: a stall shows in each that it held up. One
/// thread.
class SteadyPublishes {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::milliseconds kEvery{1};
  static constexpr std::chrono::seconds kLeast{2};  // so that there is one in a thousand

  /// When the next one is to begin.
  Clock::time_point next_due() const { return due(begun_); }
  /// All that are due now begin.
  void begin_due() {
    const auto now = Clock::now();
    while (next_due() <= now) ++begun_;
  }
  /// The first `count` are confirmed.
  void confirmed(std::uint64_t count) {
    const auto now = Clock::now();
    for (; confirmed_ < count; ++confirmed_) {
      const std::chrono::nanoseconds took = now - due(confirmed_);
      took_ns_.record(static_cast<std::uint64_t>(took.count()));
    }
  }
  std::uint64_t begun() const { return begun_; }
  bool all_confirmed() const { return confirmed_ == begun_; }
  bool long_enough() const { return Clock::now() >= began_at_ + kLeast; }
  double p999_us() const { return static_cast<double>(took_ns_.quantile(0.999)) / 1000; }

 private:
  Clock::time_point due(std::uint64_t number) const {
    return began_at_ + kEvery * static_cast<std::int64_t>(number);
  }

  const Clock::time_point began_at_ = Clock::now();
  std::uint64_t begun_ = 0;
  std::uint64_t confirmed_ = 0;
  cli::LatencyHistogram took_ns_;
};

}  // namespace segue::bench
