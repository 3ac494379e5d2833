#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue {

/// How close a process has been to its limit during some time.
struct ProcessLoad {
  /// The share of the time in which the event loop has worked, or the used share of the CPU quota
  /// if that is higher. From 0 to 1.
  double share = 0;
  /// The CPU quota in cores, or 0 if there is none that can limit the event loop.
  double cpu_quota = 0;
  /// How often per second the event loop has slept.
  double wakeups = 0;
};

/// Measures the ProcessLoad of the process that runs an event loop. Not thread-safe.
class ProcessLoadGauge {
 public:
  /// Adds time in which the loop has slept, or has polled for input.
  void add_idle(Duration time) { idle_ += time; }
  /// Returns the load since the previous call. The first call only starts the measurement. Call it
  /// on the loop's thread.
  ProcessLoad take(TimePoint now);

 private:
  std::optional<TimePoint> taken_at_;
  Duration idle_{};
  Duration cpu_time_{};
  std::int64_t sleeps_ = 0;
  std::optional<double> quota_;
  TimePoint quota_expires_{};
};

}  // namespace segue
