#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

#include "common/base/loop_time.h"
#include "node/queue/queue_table.h"
#include "node/shard/shard_table.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Removes expired messages from any position in a queue, even if the queue is on disk and has no
/// consumers. Sweeps twice a second, but slows down to use at most about 5% of the reactor's time.
/// Reads only the indexes of segments with expired messages, never bodies. Reactor thread only.
class ExpirySweep {
 public:
  /// The references must outlive this object and its pending disk reads.
  ExpirySweep(storage::MessageStore& disk, QueueTable& queues, ShardTable& shards,
              const LoopTime& clock)
      : disk_(disk), queues_(queues), shards_(shards), clock_(clock) {}

  void on_tick();
  /// Continues the sweep. Call once per loop iteration, after deliveries.
  void end_iteration();
  /// Returns true if end_iteration() can make progress without waiting.
  bool has_pending_work() const { return !cursors_.empty() && !waits_for_disk(); }

 private:
  /// The scan position in one queue. Memory is scanned first, then the disk.
  struct Cursor {
    QueueId queue;
    Sequence from{1};
    bool on_disk = false;
    NumberRange rescan{};
  };

  bool waits_for_disk() const;
  void begin();
  void scan_memory(Cursor cursor, Lane& lane);
  void scan_disk(Cursor cursor, Lane& lane);
  void on_disk_scanned(Cursor cursor, const Result<storage::ExpiredMessages>& result);
  storage::ExpiryScan scan_of(const Cursor& cursor, const Lane& lane) const;
  /// Stops sweeping the queue if none of its messages can expire.
  void forget_if_idle(Lane& lane);
  void end_if_done();

  storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  std::deque<Cursor> cursors_;
  std::size_t scans_ = 0;  // number of disk scans in progress
  bool sweeping_ = false;
  /// The estimated CPU time that the current sweep has used. A costly sweep delays the next one.
  std::uint64_t cost_ns_ = 0;
  TimePoint next_{};
};

}  // namespace segue::node
