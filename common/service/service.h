#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/config/config.h"
#include "common/metrics/snapshot.h"

namespace segue {

/// A measurement of memory, in bytes. See MemoryGauge.
struct MemoryUse {
  std::uint64_t live = 0;      // allocated and not freed, or 0 if far below the limit
  std::uint64_t resident = 0;  // includes freed memory that the system has not reclaimed
};

/// What a ServiceLoop runs: a router, a node, or both. All functions run on the loop's thread, and
/// must not block.
class Service {
 public:
  virtual ~Service() = default;

  /// Handles the input that the loop's last wait has found, and the timers that are due.
  virtual void run_iteration() = 0;
  /// Returns how long the loop may sleep unless input arrives. At most 100 ms, and may be negative.
  virtual Duration idle_time() const = 0;

  /// Begins an orderly shutdown because of `signal`. A second call skips its slow parts, which
  /// loses no confirmed message.
  virtual void stop(int signal) = 0;
  /// Returns true once the service has stopped. The loop then makes no further call.
  virtual bool is_finished() const = 0;
  /// Adopts the settings that can change at run time. On error, it must have changed nothing.
  virtual Status reload(const ClusterConfig& config) = 0;

  virtual void on_memory_measured(MemoryUse use) = 0;
  /// Returns an estimate of the memory that varies with the load. After it has fallen a lot, the
  /// loop returns free memory to the system.
  virtual std::uint64_t load_bytes() const = 0;
  /// Returns why the service should get no clients, or an empty string if it is ready.
  virtual std::string why_not_ready() = 0;
  virtual std::unique_ptr<metrics::Snapshot> snapshot() = 0;
};

}  // namespace segue
