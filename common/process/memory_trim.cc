#include "common/process/memory_trim.h"

#include <malloc.h>

#include <algorithm>

namespace segue {
namespace {

/// The range of malloc's mmap threshold. Allocations above the threshold use mmap instead of the
/// heap. This avoids heap fragmentation, which matters most under a small memory limit.
constexpr std::uint64_t kMaxMappedBytes = 4 << 20;
constexpr std::uint64_t kMinMappedBytes = 256 << 10;
constexpr int kTrimBytes = 32 << 20;  // maximum free memory kept at the top of the heap
constexpr std::uint64_t kMinTrimBytes = 1 << 20;
constexpr int kArenas = 2;
constexpr std::uint64_t kWorthTrimming = 64ull << 20;
constexpr Duration kPause = std::chrono::seconds(5);

}  // namespace

void configure_allocator(std::uint64_t memory_limit) {
  mallopt(M_ARENA_MAX, kArenas);
  mallopt(M_MMAP_THRESHOLD,
          static_cast<int>(std::clamp(memory_limit / 128, kMinMappedBytes, kMaxMappedBytes)));
  mallopt(M_TRIM_THRESHOLD, static_cast<int>(std::clamp<std::uint64_t>(memory_limit / 16,
                                                                       kMinTrimBytes, kTrimBytes)));
}

void MemoryTrim::on_tick(TimePoint now, std::uint64_t in_use) {
  peak_ = std::max(peak_, in_use);
  const bool fell = peak_ - in_use >= kWorthTrimming;
  if (!(fell || once_more_) || now - last_ < kPause) return;
  malloc_trim(kTrimBytes);
  once_more_ = fell;
  last_ = now;
  peak_ = in_use;
}

}  // namespace segue
