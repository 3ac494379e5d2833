#pragma once

#include <chrono>
#include <cstdint>

#include "common/base/clock.h"

namespace segue::storage {

/// Settings of the scrubber, which verifies segment checksums in the background. A pass is one scan
/// of all sealed segments.
struct ScrubOptions {
  std::uint64_t bytes_per_second = 0;  // read rate limit; 0 disables the scrubber
  /// Minimum time between the starts of two passes, so that a small data set is not reread
  /// constantly.
  Duration between_passes = std::chrono::hours(1);
};

struct ScrubStats {
  std::uint64_t bytes_per_second = 0;  // the configured rate
  std::uint64_t bytes = 0;             // bytes read since the node started
  std::uint64_t passes = 0;            // completed full scans that verified at least one segment
  /// The time since the scrubber last completed a full scan. Valid only if `passes` is above 0.
  Duration since_last_pass{};
  /// The number of damaged messages that the scrubber found. Excludes damage that was already
  /// known.
  std::uint64_t found = 0;
};

}  // namespace segue::storage
