#pragma once

#include <chrono>
#include <cstdint>

#include "client/cli/load/latency_histogram.h"

namespace segue::bench {

/// Schedules one publish per millisecond and records the confirm latencies. Latency is measured
/// from the scheduled time, which avoids coordinated omission. Not thread-safe.
class SteadyPublishes {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::milliseconds kInterval{1};
  static constexpr std::chrono::seconds kMinDuration{2};  // yields enough samples for p99.9

  /// Returns the scheduled time of the next publish.
  Clock::time_point next_due() const { return due(begun_); }
  /// Marks every publish that is due as started.
  void begin_due() {
    const auto now = Clock::now();
    while (next_due() <= now) ++begun_;
  }
  /// Records that the first `count` publishes are confirmed.
  void confirmed(std::uint64_t count) {
    const auto now = Clock::now();
    for (; confirmed_ < count; ++confirmed_) {
      const std::chrono::nanoseconds latency = now - due(confirmed_);
      latency_ns_.record(static_cast<std::uint64_t>(latency.count()));
    }
  }
  std::uint64_t begun() const { return begun_; }
  bool all_confirmed() const { return confirmed_ == begun_; }
  bool long_enough() const { return Clock::now() >= began_at_ + kMinDuration; }
  double p999_us() const { return static_cast<double>(latency_ns_.quantile(0.999)) / 1000; }

 private:
  Clock::time_point due(std::uint64_t number) const {
    return began_at_ + kInterval * static_cast<std::int64_t>(number);
  }

  const Clock::time_point began_at_ = Clock::now();
  std::uint64_t begun_ = 0;
  std::uint64_t confirmed_ = 0;
  cli::LatencyHistogram latency_ns_;
};

}  // namespace segue::bench
