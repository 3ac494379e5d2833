#pragma once

#include <cstdint>

#include "common/base/clock.h"

namespace segue {

/// Tunes malloc to return freed memory to the operating system, with thresholds scaled to
/// `memory_limit`. Call it once at startup.
void configure_allocator(std::uint64_t memory_limit);

/// Calls malloc_trim() after a large drop in memory use. Not thread-safe.
class MemoryTrim {
 public:
  /// Releases free heap memory to the operating system if `in_use` (in bytes) is far below its
  /// peak. A second trim follows, to catch memory that is freed slightly later. Each trim takes
  /// milliseconds, so trims are several seconds apart.
  void on_tick(TimePoint now, std::uint64_t in_use);

 private:
  std::uint64_t peak_ = 0;
  TimePoint last_{};
  bool once_more_ = false;
};

}  // namespace segue
