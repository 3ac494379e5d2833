#include "node/shards/retention/dedupe_memory.h"

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "node/queues/dedupe/dedupe_window.h"

namespace segue::node {

namespace {

/// The maximum number of expired deduplication ids that one tick removes from each queue.
constexpr std::size_t kMaxExpiredIdsPerTick = 10'000;
/// The maximum number of unexpired ids that one tick evicts to save memory, across all queues.
constexpr std::uint64_t kMaxEvictedIdsPerTick = 50'000;
constexpr Duration kBetweenWarnings = std::chrono::minutes(1);

}  // namespace

void DedupeMemory::on_tick(TimePoint now, std::int64_t wall_ms) {
  std::uint64_t total = 0;
  for (std::size_t i = 0; i < queues_.dedupes().size(); ++i) {
    DedupeWindow& window = *queues_.dedupes()[i].dedupe;
    if (!queues_.dedupes()[i].hidden) window.forget_old(wall_ms, kMaxExpiredIdsPerTick);
    total += window.bytes();
  }
  if (total > memory_.shares().id_bytes()) shrink(now, total);
}

// Evicts deduplication ids because all queues together exceed the memory limit for ids. First
// computes a per-queue size cap that would bring the total within the limit. Then evicts the oldest
// ids of each queue that exceeds the cap.
void DedupeMemory::shrink(TimePoint now, std::uint64_t total) {
  std::vector<Queue*> largest;
  for (std::size_t i = 0; i < queues_.dedupes().size(); ++i) {
    largest.push_back(&queues_.dedupes()[i]);
  }
  std::sort(largest.begin(), largest.end(),
            [](const Queue* a, const Queue* b) { return a->dedupe->bytes() > b->dedupe->bytes(); });
  std::uint64_t excess = total - memory_.shares().id_bytes();
  std::uint64_t level = 0;
  std::size_t count = 0;
  while (count < largest.size()) {
    level = largest[count++]->dedupe->bytes();
    const std::uint64_t next = count < largest.size() ? largest[count]->dedupe->bytes() : 0;
    const std::uint64_t possible = (level - next) * count;
    if (possible >= excess) {
      level -= excess / count;
      break;
    }
    excess -= possible;
  }
  std::uint64_t budget = kMaxEvictedIdsPerTick;
  for (std::size_t i = 0; i < count; ++i) {
    DedupeWindow& window = *largest[i]->dedupe;
    const std::uint64_t bytes = window.bytes();
    if (bytes <= level) continue;
    const std::uint64_t evicted = std::min(budget, (bytes - level) / DedupeWindow::kEntryBytes + 1);
    window.forget(evicted);
    budget -= evicted;
  }
  if (now < next_warning_) return;
  next_warning_ = now + kBetweenWarnings;
  log_.warn("deduplication_windows_full",
            {{"bytes", total},
             {"limit", memory_.shares().id_bytes()},
             {"largest", largest.front()->display_name()},
             {"advice",
              "the oldest ids are being evicted early; raise the node's memory_limit, or shorten "
              "x-deduplication-window on its queues"}});
}

}  // namespace segue::node
