#pragma once

#include <chrono>
#include <memory>
#include <optional>

#include "segue/segmented_queue.h"
#include "storage/api/disk_data_center.h"
#include "storage/io/background_thread.h"

namespace segue::storage {

/// Lets tests open a SegmentedQueue with a fake file system, executor or clock.
class SegmentedQueueOpener {
 public:
  struct Parts {
    FileSystem* files = nullptr;  // must outlive the queue; null selects the real file system
    /// Runs the storage engine's background jobs. If null, the queue starts a thread for them.
    std::unique_ptr<BackgroundExecutor> executor;
    const Clock* clock = nullptr;
    GcOptions gc;
    std::uint64_t wal_file_bytes = 64ull << 20;
    std::uint64_t wal_reserve_bytes = 64ull << 20;
    bool direct_io = true;
    /// If true, the queue starts no thread for its periodic WAL writes. The test calls tick()
    /// instead.
    bool manual = false;
    /// Overrides the interval between the queue's periodic WAL writes.
    std::optional<std::chrono::milliseconds> tick_interval;
  };
  static Result<std::unique_ptr<SegmentedQueue>> open(SegmentedQueueOptions options, Parts parts);
  /// Runs the queue's periodic work once: writes buffered changes to the WAL and processes
  /// completed I/O.
  static void tick(SegmentedQueue& queue);
  /// Releases the directory without flushing, to simulate a killed process.
  static void abandon(std::unique_ptr<SegmentedQueue> queue);
  /// Returns the storage engine's statistics.
  static DiskStats disk_stats(const SegmentedQueue& queue);
};

}  // namespace segue::storage
