#pragma once

#include <set>

#include "common/base/status.h"
#include "node/queues/queue_table.h"
#include "node/shards/paging/checkpointer.h"
#include "node/shards/shard_table.h"
#include "storage/api/disk_maintenance.h"

namespace segue::node {

/// Carries out an operator's commands for garbage collection. Reactor thread only.
///
/// A run begins with a checkpoint, because the collector sees only messages that are in segments.
/// Runs are handled in rounds: all that arrive during one round share the next. Any number of them
/// therefore costs one checkpoint per changed shard and round. If the disk is nearly full or a
/// write fails, the round collects the existing segments without a checkpoint.
class ManualCollection {
 public:
  /// The references must outlive this object.
  ManualCollection(storage::DiskMaintenance& disk, const QueueTable& queues, ShardTable& shards,
                   Checkpointer& checkpointer)
      : disk_(disk), queues_(queues), shards_(shards), checkpointer_(checkpointer) {}

  /// Applies `command` to all lanes of `queue`, or to the entire node if `queue` is null. kRun
  /// returns PRECONDITION_FAILED while collection is paused.
  Status command(storage::GcCommand command, const Queue* queue);
  /// Returns the state of all lanes of `queue`. A run counts from the time it was requested.
  storage::QueueGc state_of(const Queue& queue) const;
  /// Returns true if any run has yet to be passed to the collector.
  bool has_waiting_runs() const { return !current_.empty() || !next_.empty(); }
  /// Ends the current round if its checkpoints are done, and starts the next.
  void on_tick();

 private:
  struct Round {
    std::set<QueueId> queues;
    bool entire_node = false;

    bool empty() const { return queues.empty() && !entire_node; }
  };

  Status forward(storage::GcCommand command, const Queue* queue);
  void request_checkpoints(const Round& round);
  void collect(const Round& round);

  storage::DiskMaintenance& disk_;
  const QueueTable& queues_;
  ShardTable& shards_;
  Checkpointer& checkpointer_;
  Round current_;  // waits for its checkpoints
  Round next_;
};

}  // namespace segue::node
