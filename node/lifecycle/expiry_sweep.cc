#include "node/lifecycle/expiry_sweep.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::node {

namespace {

constexpr Duration kInterval = std::chrono::milliseconds(500);
/// Limits CPU use: the pause after a sweep is at least kPauseFactor times the sweep's CPU time.
constexpr std::int64_t kPauseFactor = 20;
// Rough measured costs of scanning one queue, one message in memory and one index entry.
constexpr std::uint64_t kQueueNs = 100;
constexpr std::uint64_t kMemoryScanNs = 15;
constexpr std::uint64_t kDiskScanNs = 40;
/// Approximate work limits per loop iteration.
constexpr std::size_t kMaxExpiredRanges = 8192;
constexpr std::uint64_t kSweepNsPerIteration = 3'000'000;
/// Max concurrent disk scans.
constexpr std::size_t kMaxExpiryScans = 4;
/// Keeps expiry from outrunning the WAL. A queue's disk scan is postponed while this many ranges of
/// removed messages are waiting to be committed.
constexpr std::size_t kMaxUncommittedExpired = 50'000;

}  // namespace

void ExpirySweep::on_tick() {
  if (!sweeping_ && clock_.now >= next_) begin();
}

void ExpirySweep::begin() {
  sweeping_ = true;
  cost_ns_ = 0;
  std::vector<Lane*> idle;
  for (std::size_t i = 0; i < queues_.expiring().size(); ++i) {
    Lane& lane = queues_.expiring()[i];
    if (!lane.defined) continue;  // the queue's TTL has not been loaded from the catalog yet
    if (lane.queue.ready() == 0) {
      idle.push_back(&lane);
    } else {
      cursors_.push_back({lane.queue.id()});
    }
  }
  cost_ns_ += queues_.expiring().size() * kQueueNs;
  for (Lane* lane : idle) queues_.expiring().remove(*lane);
  end_if_done();
}

bool ExpirySweep::waits_for_disk() const {
  return cursors_.front().on_disk && scans_ >= kMaxExpiryScans;
}

void ExpirySweep::end_iteration() {
  for (Lane* lane : queues_.zero_ttl().take_all()) {
    lane->queue.expiry().end_zero_ttl_grace(lane->queue.window().end());
    cursors_.push_back({lane->queue.id()});
  }
  if (cursors_.empty()) return;
  const std::uint64_t before = cost_ns_;
  while (!cursors_.empty() && cost_ns_ - before < kSweepNsPerIteration) {
    if (waits_for_disk()) break;
    const Cursor cursor = cursors_.front();
    cursors_.pop_front();
    Lane* lane = queues_.find(cursor.queue);
    if (lane == nullptr) continue;
    if (cursor.on_disk) {
      scan_disk(cursor, *lane);
    } else {
      scan_memory(cursor, *lane);
    }
  }
  end_if_done();
}

void ExpirySweep::scan_memory(Cursor cursor, Lane& lane) {
  const auto found = lane.queue.window().messages().find_expired(cursor.from, lane.queue.expiry(),
                                                                 clock_.wall_ms, kMaxExpiredRanges);
  cost_ns_ += kQueueNs + found.examined * kMemoryScanNs;
  shards_.of(lane).settler.expire(lane, found.ranges);
  if (found.more) {
    cursor.from = found.scanned_through.next();
  } else {
    cursor = {cursor.queue, Sequence{1}, true, lane.queue.expiry().take_rescan_range()};
  }
  cursors_.push_front(cursor);
}

storage::ExpiryScan ExpirySweep::scan_of(const Cursor& cursor, const Lane& lane) const {
  storage::ExpiryScan scan;
  scan.rule = lane.queue.expiry().rule();
  scan.now_ms = clock_.wall_ms;
  scan.from = cursor.from;
  scan.rescan_first = Sequence{std::max<std::uint64_t>(cursor.rescan.first, 1)};
  scan.rescan_last = Sequence{cursor.rescan.last};
  scan.max_ranges = kMaxExpiredRanges;
  return scan;
}

void ExpirySweep::scan_disk(Cursor cursor, Lane& lane) {
  const storage::ExpiryScan scan = scan_of(cursor, lane);
  const bool full = lane.queue.pending_removal_ranges() >= kMaxUncommittedExpired;
  if (full || !disk_.has_expired(cursor.queue, scan)) {
    if (full) {
      lane.queue.expiry().schedule_rescan(cursor.rescan);
    } else {
      forget_if_idle(lane);
    }
    return;
  }
  ++scans_;
  disk_.find_expired(cursor.queue, scan,
                     [this, cursor](const Result<storage::ExpiredMessages>& result) {
                       on_disk_scanned(cursor, result);
                     });
}

void ExpirySweep::on_disk_scanned(Cursor cursor, const Result<storage::ExpiredMessages>& result) {
  --scans_;
  Lane* lane = queues_.find(cursor.queue);
  if (lane != nullptr && !result.is_ok()) lane->queue.expiry().schedule_rescan(cursor.rescan);
  if (lane != nullptr && result.is_ok()) {
    cost_ns_ += result->scanned * kDiskScanNs;
    shards_.of(*lane).settler.expire(*lane, result->ranges);
    if (result->more) {
      cursor.from = result->scanned_through.next();
      cursors_.push_front(cursor);
    }
  }
  end_if_done();
}

void ExpirySweep::forget_if_idle(Lane& lane) {
  // Keep sweeping a queue that has a TTL, or unacknowledged messages that may be requeued and then
  // expire.
  if (lane.queue.expiry().rule().ttl_ms >= 0 || lane.queue.unacked() > 0) return;
  storage::ExpiryScan ever = scan_of({lane.queue.id()}, lane);
  ever.now_ms = kNever - 1;
  if (disk_.has_expired(lane.queue.id(), ever)) return;
  lane.queue.expiry().set_has_message_ttl(lane.queue.window().messages().has_message_ttl());
  if (!lane.queue.expiry().may_expire()) queues_.expiring().remove(lane);
}

void ExpirySweep::end_if_done() {
  if (!sweeping_ || !cursors_.empty() || scans_ > 0) return;
  sweeping_ = false;
  next_ = clock_.now +
          std::max<Duration>(kInterval, kPauseFactor * std::chrono::duration_cast<Duration>(
                                                           std::chrono::nanoseconds(cost_ns_)));
}

}  // namespace segue::node
