#include "node/shards/retention/head_expiry.h"

#include <algorithm>
#include <functional>

#include "node/base/incremental_task_queue.h"

namespace segue::node {

namespace {

/// After this many ranges of messages, other lanes get their turn.
constexpr std::size_t kHeadRangesPerTurn = 256;
/// Checking this many messages for their own TTLs costs about as much as removing one range.
constexpr std::uint32_t kMessagesPerRange = 256;
constexpr std::size_t kMaxHeadReads = 16;

}  // namespace

void HeadExpiry::end_iteration() {
  for (std::size_t work = 0; work < IncrementalTaskQueue::kRangesPerIteration;) {
    Lane* const lane = queues_.head_timers().take_due(clock_.wall_ms);
    if (lane == nullptr) break;
    // A lane gets a new timer when its TTL is loaded from the catalog, and when its wait ends.
    work += 1 + (lane->defined && !lane->defers_expiry() ? expire(*lane) : 0);
  }
  start_reads();
}

std::size_t HeadExpiry::expire(Lane& lane) {
  if (lane.parent != nullptr && lane.parent->expects_grant()) {
    // A message with a TTL of 0 has not had its chance of delivery yet.
    constexpr std::int64_t kHeadRetryMs = 5;
    queues_.head_timers().fire_by(lane, clock_.wall_ms + kHeadRetryMs);
    return 0;
  }
  LaneMessages& messages = lane.messages;
  messages.expiry().end_zero_ttl_grace(messages.window().end());
  std::size_t work = 0;
  while (const auto head = messages.seek_head(disk_)) {
    auto run = messages.window().find_in_memory(*head);
    if (!run) {
      // The segments' earliest expiry time often saves the read, as after a restart.
      const std::int64_t stored_ms =
          disk_.next_expiry_ms(messages.id(), scan_from(messages, *head));
      if (stored_ms > clock_.wall_ms) {
        queues_.head_timers().fire_by(lane, stored_ms);
      } else if (on_disk_.insert(messages.id()).second) {
        waiting_.push_back(messages.id());
      }
      break;
    }
    const std::int64_t due_ms = std::max(messages.expiry().due_ms(*run), clock_.wall_ms);
    if (due_ms > clock_.wall_ms || work >= kHeadRangesPerTurn) {
      queues_.head_timers().fire_by(lane, due_ms);
      break;
    }
    if (!messages.expiry().trim_at_boundary(*run, clock_.wall_ms)) break;
    shards_.of(lane).settler.expire(lane, {{run->first.value, run->last().value}});
    work += 1 + run->count / kMessagesPerRange;
  }
  return work;
}

storage::ExpiryScan HeadExpiry::scan_from(const LaneMessages& messages, NumberRange head) const {
  storage::ExpiryScan scan;
  scan.rule = messages.expiry().rule();
  scan.now_ms = clock_.wall_ms;
  scan.from = Sequence{head.first};
  scan.max_ranges = kHeadRangesPerTurn;
  return scan;
}

void HeadExpiry::start_reads() {
  while (!waiting_.empty() && reads_ < kMaxHeadReads) {
    const QueueId id = waiting_.front();
    waiting_.pop_front();
    Lane* const lane = queues_.find(id);
    const auto head = lane != nullptr ? lane->messages.seek_head(disk_) : std::nullopt;
    if (!head) {
      on_disk_.erase(id);
      continue;
    }
    storage::ExpiryScan scan = scan_from(lane->messages, *head);
    scan.head_only = true;
    ++reads_;
    disk_.find_expired(id, scan, std::bind_front(&HeadExpiry::on_read, this, id, scan.now_ms));
  }
}

void HeadExpiry::on_read(QueueId id, std::int64_t began_ms,
                         const Result<storage::ExpiredMessages>& result) {
  --reads_;
  on_disk_.erase(id);
  Lane* const lane = queues_.find(id);
  // ExpirySweep takes over if the read failed, or if repeating it at once would make no progress.
  if (lane == nullptr || !result.is_ok()) return;
  const std::uint64_t before = lane->messages.ready();
  shards_.of(*lane).settler.expire(*lane, result->ranges);
  if (lane->messages.ready() == before && result->next_ms <= began_ms) return;
  queues_.head_timers().fire_by(*lane, result->next_ms);
}

}  // namespace segue::node
