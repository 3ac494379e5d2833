#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <variant>
#include <vector>

#include "node/log/replicated_log.h"
#include "node/log/shard_commands.h"
#include "node/shard/shard_state_machine.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

// Replies that are held back until a command commits.
struct DeferredConfirm {
  PeerId peer;
  std::uint64_t batch_id = 0;
  v1::Durability durability = v1::DURABILITY_SYNC;
  std::vector<v1::QueueRefusal> refusals{};
};
struct DeferredEvent {
  PeerId peer;
  v1::ConsumerEvent event;
  /// The number of shards that have yet to commit. The event is sent when this reaches 0.
  std::uint32_t pending_shards = 0;
};
struct DeferredQueueReply {
  PeerId peer;
  v1::QueueReply reply;
};
using DeferredReply =
    std::variant<DeferredConfirm, std::shared_ptr<DeferredEvent>, DeferredQueueReply>;

/// Proposes commands to a shard's log. When a command commits, applies it to the state machine and
/// then sends the replies that were waiting for it. Reactor thread only.
class ShardLeader final : public LogFollower {
 public:
  ShardLeader(ShardStateMachine& state, const ShardContext& context)
      : state_(state), context_(context) {}

  /// Starts leading. Requires that the state machine has applied all of `log`.
  void start(std::unique_ptr<ReplicatedLog> log);
  /// Moves `command` into the log. On failure, nothing is logged and `command` is unchanged. With
  /// `sync`, the command commits after an fsync. Otherwise it commits as soon as it is written.
  Status propose(ShardCommand& command, bool sync);
  void on_committed(LogIndex index) override;
  bool has_pending() const { return !pending_.empty(); }
  /// Sends `reply` once every command proposed so far has committed.
  void reply_after_commit(DeferredReply reply);
  void send(DeferredReply reply);

  /// Raises the delivery mark of `lane` if deliveries are getting close to it. The mark is the
  /// highest sequence that may be delivered. It is logged in place of individual deliveries. After
  /// a restart, all messages up to the mark are flagged as redelivered.
  void propose_mark(Lane& lane);
  /// Logs that an auto-delete queue has had a consumer, so that the queue is deleted if no consumer
  /// returns after a restart.
  void note_consumer(HostedQueue& hosted);
  /// Deletes the sub-queue `lane` and its files, and logs the deletion.
  ///
  /// The priority 0 sub-queue represents the whole queue, so deleting it also deletes the other
  /// sub-queues. In that case the queue must have no consumers and no waiting Get requests.
  void delete_lane(Lane& lane);
  /// Retries delivery from the queues for which propose_mark() failed because the log was full.
  void on_tick();

 private:
  struct Pending {
    LogIndex index;
    ShardCommand command;
    std::vector<DeferredReply> replies;
  };

  ShardStateMachine& state_;
  const ShardContext& context_;
  std::unique_ptr<ReplicatedLog> log_;  // null until start()
  std::deque<Pending> pending_;         // commands waiting to commit, in log order
  std::vector<QueueId> mark_retries_;
};

}  // namespace segue::node
