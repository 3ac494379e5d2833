#pragma once

#include <cstdint>
#include <vector>

#include "node/queue/overflow.h"
#include "node/shard/shard_leader.h"
#include "node/shard/shard_state_machine.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Turns publishes, and delayed messages that are due, into enqueues on one shard. Recognizes
/// messages that a producer resends, so that each is enqueued only once. Reactor thread only.
class ShardPublisher {
 public:
  ShardPublisher(ShardStateMachine& state, ShardLeader& leader, const ShardContext& context)
      : state_(state), leader_(leader), context_(context) {}

  /// Validates and enqueues a batch. `peer` receives one confirm, which carries any error.
  void publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies);
  /// Atomically moves delayed messages that are due from the sub-queue `lane` into their queue.
  /// `batch` holds the messages listed in `sequences`, in the same order. Stops early at the
  /// queue's length limit. Returns the number of messages moved, which is 0 if the log is full.
  std::size_t end_delay(Lane& lane, const MessageBatchPtr& batch,
                        const std::vector<Sequence>& sequences);

 private:
  struct Work;

  Status plan_targets(const v1::ShardPublish& publish, Work& work);
  Status add_target(const v1::QueueTarget& target, Work& work);
  Status enqueue(const v1::ShardPublish& publish, Work& work);
  /// Gives a resent message the same queue-full errors as its first attempt. If another queue
  /// accepted that attempt, the resend is skipped as a duplicate and would otherwise look
  /// successful.
  void repeat_refusals(const v1::ShardPublish& publish, Work& work) const;
  void record_partial_refusals(const v1::ShardPublish& publish, Work& work,
                               const std::vector<std::uint32_t>& accepted);
  void refuse(PeerId peer, std::uint64_t batch_id, const Status& status);

  ShardStateMachine& state_;
  ShardLeader& leader_;
  const ShardContext& context_;
  PartialRefusals partial_refusals_;
};

}  // namespace segue::node
