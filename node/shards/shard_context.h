#pragma once

#include <cstdint>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/admission_control.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

class ShardSettler;
class UnloggedMessages;

/// Returns a dead-letter number above all that were assigned before the wall-clock time `wall_ms`.
/// Target queues discard a dead letter whose number they have seen, and the stored counters may be
/// outdated. This allows for a million dead letters per millisecond.
inline std::uint64_t first_dead_number_at(std::int64_t wall_ms) {
  return 1 + 1'000'000 * static_cast<std::uint64_t>(wall_ms);
}

/// The unlogged messages of all shards of a node.
struct UnloggedTotals {
  std::uint64_t max_bytes = 0;
  std::vector<UnloggedMessages*> shards = {};  // those that may have some
  std::uint64_t bytes = 0;
};

/// The services that all shards of a node share. They must outlive the shards.
struct ShardContext {
  storage::DiskDataCenter& disk;
  QueueTable& queues;
  PeerOutput& output;
  Logger& log;
  MemoryBudget& memory;
  AdmissionControl& admission;
  const LoopTime& clock;
  /// The shards that have acks or requeues to write to the log.
  std::vector<ShardSettler*>& unflushed;
  UnloggedTotals& unlogged;
  /// The lowest number that a new dead letter may get.
  std::uint64_t first_dead_number = 1;
  /// How long a few acks that nobody awaits may wait to share a write with other commands.
  Duration ack_delay{};
  /// Replaces `ack_delay` in a replicated shard, where a write costs a sync on every replica.
  Duration replicated_ack_delay{};
  /// The setting mqtt.qos0_queue_bytes.
  std::uint64_t best_effort_queue_bytes = UINT64_MAX;
  /// Increases before the proposed commands are written or sent to the followers.
  std::uint64_t write_number = 1;
  /// True while a backup keeps the removals of messages out of the log (see BackupRequests). Code
  /// that cannot wait for them clears it, which makes the backup fail.
  bool holds_removals = false;
};

}  // namespace segue::node
