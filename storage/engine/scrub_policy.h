#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"
#include "storage/api/scrub_options.h"

namespace segue::storage {

/// Rate-limits the scrubber and schedules its passes (scans of all sealed segments). Does no I/O.
class ScrubPolicy {
 public:
  /// Bytes verified per background job. Smaller jobs add overhead; larger ones delay other I/O.
  static constexpr std::uint64_t kSliceBytes = 256u << 10;

  /// If a scan finds no segments to verify, the next scan starts within this time.
  static constexpr Duration kAfterEmptyPass = std::chrono::seconds(10);

  explicit ScrubPolicy(const ScrubOptions& options) : options_(options) {}

  bool off() const { return options_.bytes_per_second == 0; }
  /// Returns true if the scrubber may read another kSliceBytes now.
  bool may_read(TimePoint now);
  /// Charges `bytes` against the rate limit.
  void read(std::uint64_t bytes);
  /// Records that all segments have been scanned. may_read() returns false until the next full scan
  /// is due.
  void pass_ended(TimePoint now);
  void found(std::uint64_t messages) { stats_.found += messages; }
  ScrubStats stats(TimePoint now) const;

 private:
  const ScrubOptions options_;
  ScrubStats stats_;
  std::uint64_t pass_bytes_ = 0;  // bytes read by the current or most recent full scan
  /// The bytes that the rate limit currently allows reading. Goes negative if a read exceeds it.
  double allowance_ = 0;
  std::optional<TimePoint> allowed_at_;
  std::optional<TimePoint> pass_began_;
  std::optional<TimePoint> pass_ended_;  // unset while a full scan is running
  std::optional<TimePoint> last_pass_;
};

}  // namespace segue::storage
