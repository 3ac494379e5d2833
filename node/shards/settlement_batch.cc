#include "node/shards/settlement_batch.h"

#include <algorithm>
#include <utility>

namespace segue::node {

void SettlementBatch::add(QueueId queue, NumberRange range, std::int64_t retry_at_ms,
                          RequeueKind kind) {
  std::vector<NumberRange>& ranges = queues_[{queue, retry_at_ms, kind}];
  if (!ranges.empty() && ranges.back().last + 1 == range.first) {
    ranges.back().last = range.last;
  } else {
    ranges.push_back(range);
  }
}

std::vector<std::vector<QueueRanges>> SettlementBatch::take(std::size_t max_ranges) {
  std::vector<std::vector<QueueRanges>> chunks;
  std::size_t room = 0;
  for (auto& [key, ranges] : queues_) {
    const auto& [queue, retry_at_ms, kind] = key;
    if (ranges.size() <= room) {
      room -= ranges.size();
      chunks.back().push_back({queue, std::move(ranges), retry_at_ms, kind});
      continue;
    }
    for (std::size_t at = 0; at < ranges.size(); at += max_ranges) {
      const std::size_t end = std::min(ranges.size(), at + max_ranges);
      QueueRanges part{queue, {}, retry_at_ms, kind};
      part.sequences.assign(ranges.begin() + static_cast<std::ptrdiff_t>(at),
                            ranges.begin() + static_cast<std::ptrdiff_t>(end));
      chunks.emplace_back();
      chunks.back().push_back(std::move(part));
      room = max_ranges - (end - at);
    }
  }
  queues_.clear();
  return chunks;
}

void SettlementBatch::put_back(const std::vector<QueueRanges>& chunk) {
  for (const QueueRanges& queue : chunk) {
    for (const NumberRange& range : queue.sequences) {
      add(queue.queue, range, queue.retry_at_ms, queue.kind);
    }
  }
}

}  // namespace segue::node
