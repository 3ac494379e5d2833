#include "node/shards/retention/expiry_sweep.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::node {

namespace {

constexpr Duration kInterval = std::chrono::milliseconds(500);
/// Limits CPU use: the pause after a sweep is at least kPauseFactor times the sweep's CPU time.
constexpr std::int64_t kPauseFactor = 20;
// Rough measured costs of scanning one queue, one message in memory and one index entry.
constexpr std::uint64_t kQueueNs = 300;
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
  if (sweeping_ || clock_.now < next_) return;
  sweeping_ = true;
  cost_ns_ = 0;
  began_ms_ = clock_.wall_ms;
}

void ExpirySweep::begin_lane(Lane& lane) {
  cost_ns_ += kQueueNs;
  // A lane gets a new timer when its TTL is loaded from the catalog, and when it gains messages.
  if (!lane.defined || lane.defers_expiry() ||
      lane.messages.ready() + lane.messages.in_backoff() == 0)
    return;
  // Overtaking HeadExpiry would reorder the dead letters.
  if (heads_.is_behind(lane)) return visit_again(lane);
  cursors_.push_back({lane.messages.id()});
}

void ExpirySweep::visit_again(Lane& lane, std::int64_t due_ms) {
  queues_.sweep_timers().fire_by(lane, std::max(due_ms, began_ms_ + 1));
}

void ExpirySweep::expire(Lane& lane, const std::vector<NumberRange>& found) {
  shards_.of(lane).settler.expire(lane, found);
  iteration_ranges_ += found.size();
}

bool ExpirySweep::waits_for_disk() const {
  return cursors_.front().on_disk && scans_ >= kMaxExpiryScans;
}

void ExpirySweep::end_iteration() {
  const std::uint64_t before = cost_ns_;
  iteration_ranges_ = 0;
  while (has_pending_work() && cost_ns_ - before < kSweepNsPerIteration &&
         iteration_ranges_ < kMaxExpiredRanges) {
    if (cursors_.empty()) {
      begin_lane(*queues_.sweep_timers().take_due(began_ms_));
      continue;
    }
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
  const auto found = lane.messages.window().messages().find_expired(
      cursor.from, lane.messages.expiry(), clock_.wall_ms, kMaxExpiredRanges);
  cost_ns_ += kQueueNs + found.examined * kMemoryScanNs;
  expire(lane, found.ranges);
  cursor.next_ms = std::min(cursor.next_ms, found.next_ms);
  if (found.more) {
    cursor.from = found.scanned_through.next();
  } else {
    cursor = {cursor.queue, Sequence{1}, true, lane.messages.expiry().take_rescan_range(),
              cursor.next_ms};
  }
  cursors_.push_front(cursor);
}

storage::ExpiryScan ExpirySweep::scan_of(const Cursor& cursor, const Lane& lane) const {
  storage::ExpiryScan scan;
  scan.rule = lane.messages.expiry().rule();
  scan.now_ms = clock_.wall_ms;
  scan.from = cursor.from;
  scan.rescan_first = Sequence{std::max<std::uint64_t>(cursor.rescan.first, 1)};
  scan.rescan_last = Sequence{cursor.rescan.last};
  scan.max_ranges = kMaxExpiredRanges;
  return scan;
}

void ExpirySweep::scan_disk(Cursor cursor, Lane& lane) {
  const storage::ExpiryScan scan = scan_of(cursor, lane);
  if (lane.messages.pending_removal_ranges() >= kMaxUncommittedExpired) {
    lane.messages.expiry().schedule_rescan(cursor.rescan);
    return visit_again(lane);
  }
  if (disk_.next_expiry_ms(cursor.queue, scan) > scan.now_ms) return end_lane(cursor, lane);
  ++scans_;
  disk_.find_expired(cursor.queue, scan,
                     [this, cursor](const Result<storage::ExpiredMessages>& result) {
                       on_disk_scanned(cursor, result);
                     });
}

void ExpirySweep::on_disk_scanned(Cursor cursor, const Result<storage::ExpiredMessages>& result) {
  --scans_;
  Lane* lane = queues_.find(cursor.queue);
  if (lane != nullptr && !result.is_ok()) {
    lane->messages.expiry().schedule_rescan(cursor.rescan);
    visit_again(*lane);
  }
  if (lane != nullptr && result.is_ok()) {
    cost_ns_ += result->scanned * kDiskScanNs;
    expire(*lane, result->ranges);
    if (result->more) {
      cursor.from = result->scanned_through.next();
      cursors_.push_front(cursor);
    } else {
      end_lane(cursor, *lane);
    }
  }
  end_if_done();
}

void ExpirySweep::end_lane(const Cursor& cursor, Lane& lane) {
  LaneMessages& messages = lane.messages;
  const std::int64_t next_ms =
      std::min(cursor.next_ms, disk_.next_expiry_ms(cursor.queue, scan_of({cursor.queue}, lane)));
  visit_again(lane, next_ms);
  queues_.head_timers().fire_by(lane, next_ms);
  // Messages that are unacknowledged, or reserved in a backoff, may expire when they return.
  if (queues_.sweep_timers().due_ms(lane) == kNever &&
      messages.unacked() + messages.in_backoff() == 0) {
    messages.expiry().set_has_message_ttl(false);
  }
}

void ExpirySweep::end_if_done() {
  if (!sweeping_ || !cursors_.empty() || has_due_lanes() || scans_ > 0) return;
  sweeping_ = false;
  next_ = clock_.now +
          std::max<Duration>(kInterval, kPauseFactor * std::chrono::duration_cast<Duration>(
                                                           std::chrono::nanoseconds(cost_ns_)));
}

}  // namespace segue::node
