#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "common/base/status.h"
#include "common/process/logging.h"
#include "storage/api/segment_damage.h"
#include "storage/io/disk_budget.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Dependencies and settings shared by all segment and checkpoint code. Must outlive its users.
struct SegmentContext {
  FileSystem& files;
  Logger& log;
  std::string root;  // the data directory
  std::uint64_t segment_bytes = 64ull << 20;
  /// Called after a failed sync, which leaves the disk state unknown. Terminates the process,
  /// except in tests.
  std::function<void(const Status&)> fatal;
  bool past_page_cache = true;  // use direct I/O for large transfers of segment data
  /// If true, reads that use direct I/O prefetch the following data on another thread. Requires a
  /// thread-safe file system.
  bool reads_ahead = false;
  std::size_t kept_read_bytes = 8u << 20;  // maximum size of the pool of read buffers
  /// Reports damage to the owner of the engine. Thread-safe.
  std::function<void(SegmentDamage)> report_damage = [](const SegmentDamage&) {};
  const DiskBudget* budget = nullptr;  // null if background work is not paced

  /// Returns how many bytes of segment data a background job may write or copy before it lets
  /// other work use the disk.
  std::uint64_t step_bytes() const {
    return budget != nullptr ? budget->step_bytes() : DiskBudget::kMaxStepBytes;
  }

  /// Returns the result of a sync, after reporting a failure to `fatal`.
  Status check_sync(Status synced) const {
    if (!synced.is_ok()) fatal(synced);
    return synced;
  }
};

}  // namespace segue::storage
