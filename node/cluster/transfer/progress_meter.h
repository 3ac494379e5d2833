#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue::node {

/// Measures how fast the bytes that a move or a replica has yet to receive are decreasing.
class ProgressMeter {
 public:
  static constexpr Duration kInterval = std::chrono::milliseconds(500);

  /// Ignores a sample that follows the previous one within kInterval.
  void sample(std::uint64_t bytes_left, TimePoint now);
  /// Like sample(), but takes a count that grows. Use only one of the two.
  void sample_sent(std::uint64_t bytes, TimePoint now) { sample(UINT64_MAX - bytes, now); }
  /// Returns the average of the last few seconds, or 0 if there was no gain in that time.
  std::uint64_t bytes_per_second() const;

 private:
  std::optional<TimePoint> sampled_at_;
  TimePoint gained_at_{};
  std::uint64_t bytes_left_ = 0;
  double rate_ = 0;
};

}  // namespace segue::node
