#include "node/shards/retention/dedupe_memory.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <map>
#include <string_view>

#include "node/base/pool_shares.h"
#include "node/queues/dedupe/dedupe_window.h"

namespace segue::node {

namespace {

/// The maximum number of expired deduplication ids that one tick removes from each queue.
constexpr std::size_t kMaxExpiredIdsPerTick = 10'000;
/// The maximum number of unexpired ids that one tick evicts to save memory, across all queues.
constexpr std::uint64_t kMaxEvictedIdsPerTick = 50'000;
constexpr Duration kBetweenWarnings = std::chrono::minutes(1);

}  // namespace

void DedupeMemory::on_tick(TimePoint now, std::int64_t wall_ms, const PolicySource* catalog) {
  std::uint64_t total = 0;
  for (std::size_t i = 0; i < queues_.dedupes().size(); ++i) {
    DedupeWindow& window = *queues_.dedupes()[i].dedupe;
    if (!queues_.dedupes()[i].hidden) window.forget_old(wall_ms, kMaxExpiredIdsPerTick);
    total += window.bytes();
  }
  if (total > memory_.shares().id_bytes()) shrink(now, catalog);
}

void DedupeMemory::shrink(TimePoint now, const PolicySource* catalog) {
  std::vector<PoolHolding> holdings;
  std::uint64_t unattributed = 0;
  for (const Queue* queue : queues_.dedupes()) {
    std::string_view vhost = queue->messages.totals().vhost;
    if (vhost.empty() && catalog != nullptr) vhost = catalog->vhost_of(queue->messages.id());
    if (vhost.empty() && !queue->defined) unattributed += queue->dedupe->bytes();
    holdings.push_back({vhost, queue->dedupe->bytes()});
  }
  // A restart replays evicted ids before the catalog names their virtual hosts. Tolerate them
  // meanwhile, or the wrong virtual host would lose its ids.
  const std::uint64_t limit = memory_.shares().id_bytes();
  const std::vector<std::uint64_t> excess =
      excess_over_shares(holdings, limit + std::min(unattributed, limit));

  struct Usage {
    std::uint64_t bytes = 0;
    const Queue* largest = nullptr;  // of the windows that must shrink
    std::uint64_t largest_bytes = 0;
  };
  std::map<std::string_view, Usage> usage_by_vhost;
  std::uint64_t budget = kMaxEvictedIdsPerTick;
  for (std::size_t i = 0; i < holdings.size(); ++i) {
    Usage& usage = usage_by_vhost[holdings[i].vhost];
    usage.bytes += holdings[i].bytes;
    if (excess[i] == 0) continue;
    const Queue& queue = queues_.dedupes()[i];
    if (holdings[i].bytes > usage.largest_bytes) usage = {usage.bytes, &queue, holdings[i].bytes};
    const std::uint64_t evicted = std::min(budget, excess[i] / DedupeWindow::kEntryBytes + 1);
    queue.dedupe->forget(evicted);
    budget -= evicted;
  }
  if (now < next_warning_) return;
  for (const auto& [vhost, usage] : usage_by_vhost) {
    if (usage.largest == nullptr) continue;
    next_warning_ = now + kBetweenWarnings;
    log_.warn("deduplication_windows_full",
              {{"vhost", vhost},
               {"bytes", usage.bytes},
               {"limit", limit},
               {"largest", usage.largest->display_name()},
               {"advice",
                "the oldest ids are being evicted early; raise the node's memory_limit, or shorten "
                "x-deduplication-window on the queues of this virtual host"}});
  }
}

}  // namespace segue::node
