#include "common/process/memory_gauge.h"

#include <malloc.h>

#include <algorithm>
#include <chrono>

#include "common/process/resident_memory.h"

namespace segue {
namespace {

/// Resident memory outside the heap: code, libraries and stacks.
constexpr std::uint64_t kProgramBytes = 20 << 20;
constexpr Duration kGaugeInterval = std::chrono::milliseconds(10);
/// Within the usual interval, clients can make a small process grow by more than it has left.
constexpr Duration kGaugeIntervalNearLimit = std::chrono::milliseconds(1);
constexpr Duration kMaxGaugeInterval = std::chrono::seconds(5);

}  // namespace

std::optional<std::uint64_t> MemoryGauge::poll(TimePoint now) {
  if (now < next_poll_) return std::nullopt;
  resident_ = resident_memory_bytes();
  next_poll_ = now + (resident_ > limit_ / 4 * 3 ? kGaugeIntervalNearLimit : kGaugeInterval);
  if (resident_ < limit_ / 4) return 0;
  const bool grew = resident_ > resident_when_measured_ + limit_ / 64;
  if (!grew && now < next_measurement_) return std::nullopt;
  const TimePoint began = clock_.now();
  if (resident_ > limit_ / 8 * 7) {
    ::malloc_trim(0);
    // Count growth from the trimmed size. Otherwise each trim would come later than the previous
    // one, and finally only above the limit.
    resident_ = resident_memory_bytes();
  }
  resident_when_measured_ = resident_;
  const auto heap = ::mallinfo2();
  // Both calls visit every free block. Unless the process grows, spend 0.5 % of the time on them.
  next_measurement_ = now + std::min<Duration>((clock_.now() - began) * 200, kMaxGaugeInterval);
  return std::min<std::uint64_t>(resident_, kProgramBytes + heap.uordblks + heap.hblkhd);
}

}  // namespace segue
