#pragma once

#include <cstdint>
#include <limits>
#include <map>

#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::storage {

/// Summarizes, per queue, which messages the WAL enqueues and settles. Not thread-safe.
class LogContent {
 public:
  struct Queue {
    RangeSet enqueued;  // sequence numbers of the enqueued messages
    RangeSet settled;
    bool deleted = false;
    ShardId shard;
  };

  /// Sets the shard that subsequent calls refer to.
  void set_shard(ShardId shard) { shard_ = shard; }

  void enqueued(QueueId queue, Sequence first, Sequence last) {
    if (is_valid_range(first, last)) entry_for(queue).enqueued.add({first.value, last.value});
  }
  void settled(QueueId queue, Sequence first, Sequence last) {
    if (is_valid_range(first, last)) entry_for(queue).settled.add({first.value, last.value});
  }
  void deleted(QueueId queue) { entry_for(queue).deleted = true; }

  const std::map<QueueId, Queue>& queues() const { return queues_; }
  /// Returns null if no record mentions the queue.
  const Queue* find(QueueId queue) const {
    const auto found = queues_.find(queue);
    return found == queues_.end() ? nullptr : &found->second;
  }

 private:
  /// Returns false if the range is reversed or ends at UINT64_MAX. RangeSet cannot store either.
  static bool is_valid_range(Sequence first, Sequence last) {
    return first <= last && last.value < std::numeric_limits<std::uint64_t>::max();
  }

  Queue& entry_for(QueueId queue) {
    Queue& entry = queues_[queue];
    entry.shard = shard_;
    return entry;
  }

  std::map<QueueId, Queue> queues_;
  ShardId shard_;
};

}  // namespace segue::storage
