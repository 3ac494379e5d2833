#pragma once

#include <cstddef>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/shard_table.h"

namespace segue::node {

/// Rebuilds and prunes the indexes of last-value queues in bounded steps (docs/decisions/0089).
/// Reactor thread only.
class LastValueIndexer {
 public:
  /// The references must outlive this object and its pending disk reads.
  LastValueIndexer(const storage::MessageStore& disk, DamageDetector& damage, QueueTable& queues,
                   ShardTable& shards, const LoopTime& clock, Logger& log)
      : disk_(disk), damage_(damage), queues_(queues), shards_(shards), clock_(clock), log_(log) {}

  /// Repeats the reads that have failed.
  void on_tick();
  void end_iteration();
  bool has_pending_work() const;

 private:
  void rebuild(Queue& queue, std::size_t& budget);
  void read(Queue& queue);
  void add(Queue& queue, const MessageRun& run);

  const storage::MessageStore& disk_;
  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  Logger& log_;
  std::vector<QueueId> failed_;
  TimePoint next_retry_{};
  std::size_t reads_ = 0;
};

}  // namespace segue::node
