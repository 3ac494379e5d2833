#pragma once

#include "common/base/step.h"

namespace segue::metrics {

class Report;

/// A copy of a server's statistics, taken on its event loop and formatted on another thread.
class Snapshot {
 public:
  virtual ~Snapshot() = default;
  /// Copies a bounded part of the statistics, and returns kRetryLater if more remains. Runs on the
  /// event loop, once per iteration.
  virtual Step collect() = 0;
  /// Runs on the exporter's thread after the last collect(), so it must use only the copy.
  virtual void write(Report& report) const = 0;
};

}  // namespace segue::metrics
