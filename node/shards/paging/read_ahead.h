#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <vector>

#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/shard_table.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Prefetches messages from disk so that consumers do not wait for reads. A queue with consumers
/// issues one read at a time, until it reaches its prefetch limit. The limit is the queue's share
/// of a fixed fraction of the node's memory. Reactor thread only.
class ReadAhead {
 public:
  /// The references must outlive this object and its pending disk reads.
  ReadAhead(DamageDetector& damage, QueueTable& queues, ShardTable& shards, MemoryBudget& memory,
            Logger& log)
      : damage_(damage), queues_(queues), shards_(shards), memory_(memory), log_(log) {}

  /// Starts a disk read if the queue has prefetched less than its limit. Call after delivering from
  /// the queue.
  void consider(Lane& lane);
  /// Returns the max bytes that one queue may prefetch.
  std::uint64_t window() const;
  /// Starts reads that were deferred for lack of memory.
  void end_iteration();
  /// Retries failed reads with exponential backoff. Call on every tick.
  void on_tick();

 private:
  /// Returns true if the number or the size of the reads in flight allows no further one.
  bool is_busy() const;
  void start_waiting();
  /// Returns true if the queue may read from disk although memory is low. The read is allowed only
  /// if the queue's next message is not in memory and no other read is in flight.
  bool may_read_on_low_memory(const Lane& lane) const;
  /// Starts at most one of the reads that were deferred for lack of memory. Queues take turns.
  void resume_one();
  void finished(QueueId id, const LaneMessages::LoadPlan& plan,
                const Result<storage::LoadedMessages>& result);
  /// Logs unreadable messages and removes them permanently, so they neither reappear after a
  /// restart nor pin a segment. Corrupt messages that could not be quarantined stay on disk.
  void discard_unreadable(Lane& lane, const std::vector<NumberRange>& lost,
                          const std::vector<Sequence>& not_quarantined);

  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  MemoryBudget& memory_;
  Logger& log_;
  std::uint64_t loads_ = 0;                  // reads in flight
  std::uint64_t loading_message_bytes_ = 0;  // a typical message of each of these reads
  std::deque<QueueId> waiting_;              // queues blocked by is_busy()
  std::set<QueueId> deferred_;               // queues blocked by low memory
  QueueId last_visited_;  // the deferred queue retried last; the next retry starts after it
  struct Failed {
    std::uint32_t times = 0;  // number of consecutive failed reads
    std::uint32_t ticks = 0;  // ticks until the next retry
  };
  std::map<QueueId, Failed> failed_;
};

}  // namespace segue::node
