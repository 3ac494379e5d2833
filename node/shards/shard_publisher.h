#pragma once

#include <cstdint>
#include <vector>

#include "node/shards/shard_leader.h"
#include "node/shards/shard_state_machine.h"
#include "node/shards/unlogged_messages.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Enqueues messages into the queues of one shard. Handles both new publishes and delayed messages
/// that have become due. Deduplicates messages that a producer resends. Reactor thread only.
class ShardPublisher {
 public:
  ShardPublisher(ShardStateMachine& state, ShardLeader& leader, UnloggedMessages& unlogged,
                 const ShardContext& context)
      : state_(state), leader_(leader), unlogged_(unlogged), context_(context) {}

  /// Validates and enqueues a batch. `peer` receives one confirm, which carries any error.
  void publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies);
  /// Enqueues delayed messages that have become due. Atomically removes them from `lane`, the
  /// sub-queue where they waited. `batch` holds the messages, and `sequences` their sequence
  /// numbers in `lane`.
  ///
  /// Stops at the queue's length limit, and at EnqueuePlan::quota_room(). Returns the number of
  /// messages moved, or 0 if the log is full.
  std::size_t end_delay(Lane& lane, const MessageBatchPtr& batch,
                        const std::vector<Sequence>& sequences);

 private:
  struct Work;

  Status plan_targets(const v1::ShardPublish& publish, Work& work);
  Status add_target(const v1::QueueTarget& target, Work& work);
  /// Returns false if dead letters that multiply must wait, because their virtual host is full.
  bool admit_copies(const Queue& queue, const MessageBatch& batch) const;
  Status enqueue(const v1::ShardPublish& publish, Work& work);
  /// Repeats the original queue-full errors when a producer resends a message. A message can be
  /// accepted by one queue and rejected by another. Its resend is dropped as a duplicate, so
  /// without this the producer would see only success.
  void repeat_refusals(const v1::ShardPublish& publish, Work& work) const;
  static std::vector<PartialRefusal> partial_refusals(Work& work,
                                                      const std::vector<std::uint32_t>& accepted);
  void refuse(PeerId peer, std::uint64_t batch_id, const Status& status);

  ShardStateMachine& state_;
  ShardLeader& leader_;
  UnloggedMessages& unlogged_;
  const ShardContext& context_;
};

}  // namespace segue::node
