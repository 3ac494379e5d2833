#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/retention/head_expiry.h"
#include "node/shards/shard_table.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Removes the expired messages that HeadExpiry cannot reach, because they are in retry backoff or
/// an earlier message expires later. Visits only lanes whose timer is due. Sweeps twice a second,
/// but slows down to use at most about 5% of the reactor's time. Reads only the indexes of segments
/// with expired messages, never bodies. Reactor thread only.
class ExpirySweep {
 public:
  /// The references must outlive this object and its pending disk reads.
  ExpirySweep(storage::MessageStore& disk, QueueTable& queues, ShardTable& shards,
              const HeadExpiry& heads, const LoopTime& clock)
      : disk_(disk), queues_(queues), shards_(shards), heads_(heads), clock_(clock) {}

  void on_tick();
  /// Continues the sweep. Call once per loop iteration, after HeadExpiry.
  void end_iteration();
  /// Returns true if end_iteration() can make progress without waiting.
  bool has_pending_work() const { return cursors_.empty() ? has_due_lanes() : !waits_for_disk(); }

 private:
  /// The scan position in one queue. Memory is scanned first, then the disk.
  struct Cursor {
    QueueId queue;
    Sequence from{1};
    bool on_disk = false;
    NumberRange rescan{};
    std::int64_t next_ms = kNever;  // when the next of the messages in memory may expire
  };

  bool waits_for_disk() const;
  bool has_due_lanes() const { return sweeping_ && queues_.sweep_timers().next_ms() <= began_ms_; }
  void begin_lane(Lane& lane);
  void scan_memory(Cursor cursor, Lane& lane);
  void scan_disk(Cursor cursor, Lane& lane);
  void on_disk_scanned(Cursor cursor, const Result<storage::ExpiredMessages>& result);
  storage::ExpiryScan scan_of(const Cursor& cursor, const Lane& lane) const;
  void expire(Lane& lane, const std::vector<NumberRange>& found);
  /// Makes the first later sweep that begins at or after `due_ms` visit the lane.
  void visit_again(Lane& lane, std::int64_t due_ms = 0);
  void end_lane(const Cursor& cursor, Lane& lane);
  void end_if_done();

  storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  const HeadExpiry& heads_;
  const LoopTime& clock_;
  std::deque<Cursor> cursors_;
  std::size_t scans_ = 0;  // number of disk scans in progress
  bool sweeping_ = false;
  std::int64_t began_ms_ = 0;         // the sweep covers the lanes that were due at this time
  std::size_t iteration_ranges_ = 0;  // removed in this loop iteration
  /// The estimated CPU time that the current sweep has used. A costly sweep delays the next one.
  std::uint64_t cost_ns_ = 0;
  TimePoint next_{};
};

}  // namespace segue::node
