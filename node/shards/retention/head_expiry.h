#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <unordered_set>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_table.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Removes the first ready message of each lane at the moment it expires. Each lane has one timer,
/// because a timer per message would cost memory in proportion to a backlog on disk. The work
/// depends on the number of expired messages, not on the length or number of queues. Reads only the
/// index entries of messages on disk, never bodies. Reactor thread only.
class HeadExpiry {
 public:
  /// The references must outlive this object and its pending disk reads.
  HeadExpiry(storage::MessageStore& disk, QueueTable& queues, ShardTable& shards,
             const LoopTime& clock)
      : disk_(disk), queues_(queues), shards_(shards), clock_(clock) {}

  /// Handles a bounded number of due timers. Call once per loop iteration, after deliveries.
  void end_iteration();
  /// Returns true if the lane may start with expired messages that have not been removed yet.
  bool is_behind(const Lane& lane) const {
    return queues_.head_timers().due_ms(lane) <= clock_.wall_ms ||
           on_disk_.contains(lane.messages.id());
  }

 private:
  /// Removes some expired messages, and sets the lane's next timer. Returns the work done, in
  /// ranges of messages.
  std::size_t expire(Lane& lane);
  storage::ExpiryScan scan_from(const LaneMessages& messages, NumberRange head) const;
  void start_reads();
  void on_read(QueueId id, std::int64_t began_ms, const Result<storage::ExpiredMessages>& result);

  storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  std::unordered_set<QueueId> on_disk_;  // lanes whose disk read is waiting or in progress
  std::deque<QueueId> waiting_;
  std::size_t reads_ = 0;
};

}  // namespace segue::node
