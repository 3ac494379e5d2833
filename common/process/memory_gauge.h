#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue {

/// Measures the memory that the process has allocated and not freed. Unlike resident memory, this
/// figure always falls when objects are destroyed, so backpressure that depends on it can end.
/// Allocations are invisible if a sanitizer or another library replaces glibc's malloc. Not
/// thread-safe.
class MemoryGauge {
 public:
  /// `clock` must outlive this object.
  MemoryGauge(std::uint64_t limit, const Clock& clock) : limit_(limit), clock_(clock) {}

  /// Returns the bytes in use if a measurement is due, or 0 if the process is too far below its
  /// limit to need one. Near the limit, also returns free pages to the system. Call in every loop
  /// iteration.
  std::optional<std::uint64_t> poll(TimePoint now);
  /// Returns the resident memory as of a recent poll().
  std::uint64_t resident_bytes() const { return resident_; }

 private:
  const std::uint64_t limit_;
  const Clock& clock_;
  TimePoint next_poll_{};
  TimePoint next_measurement_{};
  std::uint64_t resident_ = 0;
  std::uint64_t resident_when_measured_ = 0;
};

}  // namespace segue
