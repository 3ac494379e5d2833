#pragma once

#include <cstddef>
#include <functional>
#include <map>

#include "common/base/clock.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_table.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Drops the next messages to deliver from queues that exceed their length limits. Runs after each
/// loop iteration's deliveries, so that consumers can take the messages first. The work per
/// iteration is limited, so trimming a queue may take several iterations. Reactor thread only.
class MaxLengthEnforcer {
 public:
  /// The references must outlive this object.
  MaxLengthEnforcer(storage::MessageStore& disk, QueueTable& queues, ShardTable& shards)
      : disk_(disk), queues_(queues), shards_(shards) {}

  /// Skips the queues for which `awaits_holders` returns true. The caller must pass such a queue to
  /// QueueTable::note_length() once it delivers again.
  void end_iteration(TimePoint now, const std::function<bool(const Queue&)>& awaits_holders);
  /// Lets the queue exceed its limits before the time `until`, if it has consumers.
  void postpone(QueueId queue, TimePoint until) { postponed_[queue] = until; }
  void on_tick(TimePoint now);

 private:
  /// Returns true if the queue may keep its excess for now. See Queue::expects_grant().
  bool spares(const Queue& queue, TimePoint now);
  void drop_head(Queue& queue, std::size_t& budget);

  storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  std::map<QueueId, TimePoint> postponed_;
  std::map<QueueId, TimePoint> spared_;  // when spares() stops returning true
};

}  // namespace segue::node
