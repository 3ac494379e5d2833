#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "common/base/clock.h"

namespace segue {

/// A logical clock that orders events across the processes of a cluster, in microseconds. It runs
/// with the process's monotonic clock, and jumps forward whenever it observes a later time from
/// another process (Lamport, "Time, Clocks, and the Ordering of Events", 1978).
///
/// The wall clock supplies only the first value. A process that starts with an earlier one catches
/// up when it hears from the others, or reads the times on its disk. Not thread-safe.
class ClusterClock {
 public:
  /// `source` must outlive this object.
  explicit ClusterClock(const Clock& source) : source_(source) {
    observe(static_cast<std::uint64_t>(std::max<std::int64_t>(source.wall_ms(), 0)) * 1000);
  }

  /// Returns the current time, which never decreases.
  std::uint64_t now() const { return elapsed() + offset_; }
  /// Returns a time that is later than all that this object has returned or observed.
  std::uint64_t next() {
    observe(now() + 1);
    return now();
  }
  /// Advances the clock to `time`, unless it is already later.
  void observe(std::uint64_t time) {
    const std::uint64_t since_start = elapsed();
    if (time > since_start + offset_) offset_ = time - since_start;
  }

 private:
  std::uint64_t elapsed() const {
    const TimePoint reading = source_.now();
    const Duration time = reading.time_since_epoch() + source_.total_pause();
    return static_cast<std::uint64_t>(time / std::chrono::microseconds(1));
  }

  const Clock& source_;
  std::uint64_t offset_ = 0;
};

}  // namespace segue
