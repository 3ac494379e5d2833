#include "common/process/memory_gauge.h"

#include <malloc.h>

#include <algorithm>
#include <chrono>

#include "common/process/resident_memory.h"

namespace segue {
namespace {

/// Resident memory outside the heap: code, libraries and stacks.
constexpr std::uint64_t kProgramBytes = 20 << 20;
constexpr Duration kMinGaugeInterval = std::chrono::milliseconds(10);
constexpr Duration kMaxGaugeInterval = std::chrono::seconds(5);

}  // namespace

std::optional<std::uint64_t> MemoryGauge::poll(TimePoint now) {
  if (now < next_poll_) return std::nullopt;
  next_poll_ = now + kMinGaugeInterval;
  resident_ = resident_memory_bytes();
  if (resident_ < limit_ / 4) return 0;
  const bool grew = resident_ > resident_when_measured_ + limit_ / 64;
  if (!grew && now < next_measurement_) return std::nullopt;
  resident_when_measured_ = resident_;
  const TimePoint began = clock_.now();
  if (resident_ > limit_ / 8 * 7) ::malloc_trim(0);
  const auto heap = ::mallinfo2();
  // Both calls visit every free block. Unless the process grows, spend 0.5 % of the time on them.
  next_measurement_ = now + std::min<Duration>((clock_.now() - began) * 200, kMaxGaugeInterval);
  return std::min<std::uint64_t>(resident_, kProgramBytes + heap.uordblks + heap.hblkhd);
}

}  // namespace segue
