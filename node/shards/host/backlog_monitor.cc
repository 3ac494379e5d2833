#include "node/shards/host/backlog_monitor.h"

#include <algorithm>
#include <chrono>
#include <unordered_map>
#include <utility>

#include "common/catalog/partitions.h"
#include "common/catalog/replica_sets.h"

namespace segue::node {

namespace {

/// Routers need not know a larger allowance, because they have fewer bytes in flight.
constexpr std::uint64_t kReportedAllowance = 1ull << 30;
/// A step ends with the shard in which it has visited this many lanes.
constexpr std::size_t kLanesPerBacklogStep = 2048;
/// The pause after a step, while a queue is near its limit and otherwise. It grows with the visited
/// lanes, so that many queues do not raise the share of CPU time.
constexpr Duration kNearBacklogPause = std::chrono::milliseconds(5);
constexpr Duration kFarBacklogPause = std::chrono::milliseconds(100);
constexpr std::size_t kLanesPerBacklogPause = 1024;

/// Returns true if a backlog has changed too little to be reported again.
bool is_close_enough(const v1::Backlog& reported, const v1::Backlog& now) {
  const auto is_within = [](std::uint64_t one, std::uint64_t other, std::uint64_t fraction) {
    return std::max(one, other) - std::min(one, other) <= std::min(one, other) / fraction;
  };
  return reported.queue_id() == now.queue_id() && is_within(reported.bytes(), now.bytes(), 64) &&
         is_within(reported.allowance_bytes(), now.allowance_bytes(), 8);
}

}  // namespace

bool BacklogMonitor::step(const CatalogState& catalog, bool catalog_is_current,
                          const std::string& self, TimePoint now) {
  std::size_t visits = 0;
  auto shard = shards_.all().lower_bound(pass_.next_shard);
  for (; shard != shards_.all().end() && visits < kLanesPerBacklogStep; ++shard) {
    // An outdated copy does not shrink when its queue is drained, so it must not stop the queue.
    const v1::ShardPlacement& placement = catalog.placement(shard->first);
    const bool is_placed_here = is_replicated(placement) ? is_in_sync(placement.replica_set(), self)
                                                         : placement.node() == self;
    visits += measure(*shard->second, catalog,
                      shard->second->state.serving() || (catalog_is_current && is_placed_here));
  }
  bool has_changed = false;
  if (shard != shards_.all().end()) {
    pass_.next_shard = shard->first;
  } else if (std::vector<v1::Backlog> next = decide();
             !std::ranges::equal(backlogs_, next, is_close_enough)) {
    log_changes(next, catalog);
    backlogs_ = std::move(next);
    has_changed = true;
  }
  next_step_ = now + (backlogs_.empty() ? kFarBacklogPause : kNearBacklogPause) *
                         static_cast<Duration::rep>(1 + visits / kLanesPerBacklogPause);
  return has_changed;
}

std::size_t BacklogMonitor::measure(const Shard& shard, const CatalogState& catalog,
                                    bool is_current) {
  constexpr std::size_t kBlocksPerVisit = 8;
  std::size_t visits = shard.state.lanes().size();
  std::unordered_map<QueueId, std::uint64_t> sizes;
  for (const Lane* lane : shard.state.lanes()) {
    const MessageWindow& window = lane->messages.window();
    std::uint64_t bytes = 0;
    // The messages of a transient queue reach the disk only if memory is short.
    if (lane->logged() && window.has_unstored()) {
      bytes = window.unstored_bytes();
      // Counting the headers takes time, and matters only near the limit.
      if (!backlogs_.empty()) {
        bytes += window.unstored_overhead();
        visits += window.messages().block_count() / kBlocksPerVisit;
      }
      pass_.unwritten_bytes += bytes;
    }
    if (window.has_ever_stored()) {
      const storage::StoredQueue stored = disk_.stored(lane->messages.id());
      bytes += stored.body_bytes + stored.overhead_bytes;
    }
    if (bytes > 0) sizes[queue_of_lane(lane->messages.id())] += bytes;
  }
  for (const auto& [id, bytes] : sizes) {
    const v1::QueueDefinition* const queue =
        bytes > negligible_bytes_ ? catalog.find_queue(id) : nullptr;
    if (queue == nullptr) {
      pass_.use.other_bytes += bytes;
      continue;
    }
    pass_.use.queues[QueueId(public_id(*queue))] += bytes;
    if (is_current) pass_.current.emplace(public_id(*queue));
  }
  return visits;
}

std::vector<v1::Backlog> BacklogMonitor::decide() {
  Pass pass = std::exchange(pass_, {});
  DiskUse& use = pass.use;
  const storage::DiskStats disk = disk_.stats();
  use.free_disk_limit = gate_.free_disk_limit();
  const std::uint64_t promised = use.free_disk_limit + disk.unmeasured_bytes + pass.unwritten_bytes;
  use.room = disk.free_bytes - std::min(disk.free_bytes, promised);
  limits_ = limit_backlogs(use, limits_);

  std::uint64_t space = disk.free_bytes + use.other_bytes;
  for (const auto& [id, bytes] : use.queues) space += bytes;
  negligible_bytes_ = space / kMaxBacklogs / kMaxListedPartitions;

  std::vector<v1::Backlog> backlogs;
  for (const auto& [id, limit] : limits_) {
    if (limit.allowance > kReportedAllowance || !pass.current.contains(id)) continue;
    // A full disk blocks all publishes anyway, so report only the queues whose growth has filled
    // it.
    if (!limit.is_stopped() && gate_.out_of_space()) continue;
    v1::Backlog& backlog = backlogs.emplace_back();
    backlog.set_queue_id(id.value);
    backlog.set_bytes(limit.bytes);
    backlog.set_allowance_bytes(limit.allowance);
  }
  return backlogs;
}

void BacklogMonitor::log_changes(const std::vector<v1::Backlog>& next,
                                 const CatalogState& catalog) const {
  const auto stopped_in = [](const std::vector<v1::Backlog>& backlogs) {
    std::set<QueueId> ids;
    for (const v1::Backlog& backlog : backlogs) {
      if (backlog.allowance_bytes() == 0) ids.emplace(backlog.queue_id());
    }
    return ids;
  };
  const std::set<QueueId> before = stopped_in(backlogs_);
  const std::set<QueueId> after = stopped_in(next);
  for (const QueueId id : before) {
    const v1::QueueDefinition* const queue = catalog.find_queue(id);
    if (after.contains(id) || queue == nullptr) continue;
    log_.info("queue_continued",
              {{"vhost", queue->vhost()}, {"queue", queue->name()}, {"queue_id", id}});
  }
  for (const QueueId id : after) {
    const v1::QueueDefinition* const queue = catalog.find_queue(id);
    if (before.contains(id) || queue == nullptr) continue;
    log_.warn("queue_stopped", {{"vhost", queue->vhost()},
                                {"queue", queue->name()},
                                {"queue_id", id},
                                {"bytes", limits_.at(id).bytes},
                                {"reason", "its backlog has nearly filled the disk"}});
  }
}

}  // namespace segue::node
