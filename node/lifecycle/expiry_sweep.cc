#include "node/lifecycle/expiry_sweep.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::node {

namespace {

constexpr Duration kInterval = std::chrono::milliseconds(500);
/// The pause after a sweep is at least this multiple of its CPU time.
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
/// A queue's disk scan is postponed while this many removed ranges await commit.
constexpr std::size_t kMaxUncommittedExpired = 50'000;

}  // namespace

void ExpirySweep::on_tick() {
  if (!sweeping_ && clock_.now >= next_) begin();
}

void ExpirySweep::begin() {
  sweeping_ = true;
  cost_ns_ = 0;
  std::vector<HostedQueue*> idle;
  for (std::size_t i = 0; i < queues_.expiring().size(); ++i) {
    HostedQueue& hosted = queues_.expiring()[i];
    if (!hosted.queue.defined()) continue;  // its time to live is not known yet
    if (hosted.queue.ready() == 0) {
      idle.push_back(&hosted);
    } else {
      cursors_.push_back({hosted.queue.id()});
    }
  }
  cost_ns_ += queues_.expiring().size() * kQueueNs;
  for (HostedQueue* hosted : idle) queues_.expiring().remove(*hosted);
  end_if_done();
}

bool ExpirySweep::waits_for_disk() const {
  return cursors_.front().on_disk && scans_ >= kMaxExpiryScans;
}

void ExpirySweep::end_turn() {
  for (HostedQueue* hosted : queues_.at_once().take_all()) {
    hosted->queue.end_at_once();
    cursors_.push_back({hosted->queue.id()});
  }
  if (cursors_.empty()) return;
  const std::uint64_t before = cost_ns_;
  while (!cursors_.empty() && cost_ns_ - before < kSweepNsPerIteration) {
    if (waits_for_disk()) break;
    const Cursor cursor = cursors_.front();
    cursors_.pop_front();
    HostedQueue* hosted = queues_.find(cursor.queue);
    if (hosted == nullptr) continue;
    if (cursor.on_disk) {
      scan_disk(cursor, *hosted);
    } else {
      scan_memory(cursor, *hosted);
    }
  }
  end_if_done();
}

void ExpirySweep::scan_memory(Cursor cursor, HostedQueue& hosted) {
  const auto found = hosted.queue.find_expired(cursor.from, clock_.wall_ms, kMaxExpiredRanges);
  cost_ns_ += kQueueNs + found.looked_at * kMemoryScanNs;
  shards_.of(hosted).expire(hosted, found.ranges);
  if (found.more) {
    cursor.from = found.scanned_through.next();
  } else {
    cursor = {cursor.queue, Sequence{1}, true, hosted.queue.take_again()};
  }
  cursors_.push_front(cursor);
}

storage::ExpiryScan ExpirySweep::scan_of(const Cursor& cursor, const HostedQueue& hosted) const {
  storage::ExpiryScan scan;
  scan.rule = hosted.queue.expiry();
  scan.now_ms = clock_.wall_ms;
  scan.from = cursor.from;
  scan.rescan_first = Sequence{std::max<std::uint64_t>(cursor.rescan.first, 1)};
  scan.rescan_last = Sequence{cursor.rescan.last};
  scan.max_ranges = kMaxExpiredRanges;
  return scan;
}

void ExpirySweep::scan_disk(Cursor cursor, HostedQueue& hosted) {
  const storage::ExpiryScan scan = scan_of(cursor, hosted);
  const bool full = hosted.queue.leaving_ranges() >= kMaxUncommittedExpired;
  if (full || !disk_.has_expired(cursor.queue, scan)) {
    if (full) {
      hosted.queue.look_again(cursor.rescan);
    } else {
      forget_if_idle(hosted);
    }
    return;
  }
  ++scans_;
  disk_.find_expired(cursor.queue, scan, [this, cursor](Result<storage::ExpiredMessages> result) {
    on_disk_scanned(cursor, result);
  });
}

void ExpirySweep::on_disk_scanned(Cursor cursor, const Result<storage::ExpiredMessages>& result) {
  --scans_;
  HostedQueue* hosted = queues_.find(cursor.queue);
  if (hosted != nullptr && !result.is_ok()) hosted->queue.look_again(cursor.rescan);
  if (hosted != nullptr && result.is_ok()) {
    cost_ns_ += result->looked_at * kDiskScanNs;
    shards_.of(*hosted).expire(*hosted, result->ranges);
    if (result->more) {
      cursor.from = result->scanned_through.next();
      cursors_.push_front(cursor);
    }
  }
  end_if_done();
}

void ExpirySweep::forget_if_idle(HostedQueue& hosted) {
  // Unacknowledged messages may be requeued and expire then.
  if (hosted.queue.expiry().ttl_ms >= 0 || hosted.queue.unacked() > 0) return;
  storage::ExpiryScan ever = scan_of({hosted.queue.id()}, hosted);
  ever.now_ms = kNever - 1;
  if (disk_.has_expired(hosted.queue.id(), ever)) return;
  if (!hosted.queue.settle_whether_any_expires()) queues_.expiring().remove(hosted);
}

void ExpirySweep::end_if_done() {
  if (!sweeping_ || !cursors_.empty() || scans_ > 0) return;
  sweeping_ = false;
  next_ = clock_.now +
          std::max<Duration>(kInterval, kPauseFactor * std::chrono::duration_cast<Duration>(
                                                           std::chrono::nanoseconds(cost_ns_)));
}

}  // namespace segue::node
