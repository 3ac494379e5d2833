#pragma once

#include "node/shard/shard_leader.h"
#include "node/shard/shard_publisher.h"
#include "node/shard/shard_settler.h"
#include "node/shard/shard_state_machine.h"

namespace segue::node {

/// The parts of one shard. Each depends only on those declared before it (docs/decisions/0018).
struct Shard {
  /// `context` must outlive the shard.
  Shard(ShardId id, const ShardContext& context)
      : state(id, context),
        leader(state, context),
        publisher(state, leader, context),
        settler(leader, context) {}

  ShardStateMachine state;
  ShardLeader leader;
  ShardPublisher publisher;
  ShardSettler settler;
};

}  // namespace segue::node
