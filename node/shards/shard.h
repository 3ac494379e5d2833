#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "node/shards/move_target_log.h"
#include "node/shards/replica_log.h"
#include "node/shards/shard_leader.h"
#include "node/shards/shard_publisher.h"
#include "node/shards/shard_settler.h"
#include "node/shards/shard_state_machine.h"
#include "node/shards/single_copy_log.h"
#include "node/shards/unlogged_messages.h"

namespace segue::node {

/// The parts of one shard. Each depends only on those declared before it (docs/decisions/0018).
struct Shard {
  /// The references must outlive the shard.
  Shard(ShardId id, const ShardContext& context, ReplicaLogs& logs)
      : state(id, context),
        move_target(state, context),
        leader(state, context),
        replica(state, leader, context, logs),
        unlogged(state, leader, context),
        publisher(state, leader, unlogged, context),
        settler(leader, unlogged, context),
        single_copy(state, move_target, leader, settler) {
    state.on_value = std::bind_front(&ShardSettler::index_value, &settler);
  }

  /// Returns the log that is in effect. Do not keep the result, because a conversion changes it.
  ShardLog& log() {
    if (replica.is_active()) return replica;
    return single_copy;
  }
  /// Returns the index of the last entry that was submitted to this node's WAL.
  LogIndex last_index() const { return single_copy.last_index(); }

  ShardStateMachine state;
  MoveTargetLog move_target;
  ShardLeader leader;
  ReplicaLog replica;
  UnloggedMessages unlogged;
  ShardPublisher publisher;
  ShardSettler settler;
  SingleCopyLog single_copy;

  /// Changes whenever the transient queues start empty. They include it in the producer id of their
  /// dead letters, because they may then reuse dead-letter numbers.
  std::uint64_t transient_id = 0;
  /// The generation whose deliveries may be reclaimed from the recovered messages, or 0.
  std::uint64_t recovered_generation = 0;
  std::int64_t serving_since_ms = 0;     // wall-clock time
  std::optional<v1::Throttle> throttle;  // see ShardHost::throttle()
};

}  // namespace segue::node
