#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "node/shards/log/command_log.h"
#include "node/shards/log/shard_commands.h"
#include "node/shards/shard_state_machine.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

// The three kinds of reply that a shard's leader sends to a router only after the command that they
// answer has committed.
struct DeferredConfirm {
  PeerId peer;
  std::uint64_t batch_id = 0;
  v1::Durability durability = v1::DURABILITY_SYNC;
  std::vector<v1::QueueRefusal> refusals{};
};
struct DeferredEvent {
  PeerId peer;
  v1::ConsumerEvent event;
};
struct DeferredQueueReply {
  PeerId peer;
  v1::QueueReply reply;
};
using DeferredReply = std::variant<DeferredConfirm, DeferredEvent, DeferredQueueReply>;

/// Proposes commands to a shard's log. When a command commits, applies it to the state machine and
/// then sends the replies that were waiting for it. Reactor thread only.
class ShardLeader {
 public:
  ShardLeader(ShardStateMachine& state, const ShardContext& context)
      : state_(state), context_(context) {}

  /// Starts leading. Requires that the state machine has applied all of `log`.
  void start(std::unique_ptr<CommandLog> log);
  /// Passes each entry that commits from now on to `listener`, unless that is empty.
  void set_listener(std::function<void(storage::ReplayedRecord)> listener) {
    listener_ = std::move(listener);
  }
  bool has_listener() const { return listener_ != nullptr; }

  /// Sets the time of `command` and moves it into the log. On failure, nothing is logged or moved.
  /// With `sync`, the command commits after an fsync. Otherwise it commits as soon as it is
  /// written.
  Status propose(ShardCommand& command, bool sync);
  /// Applies the commands through `index`, which have committed, and sends their replies.
  void on_committed(LogIndex index);
  LogIndex last_index() const {
    return pending_.empty() ? state_.applied() : pending_.back().index;
  }
  bool has_pending() const { return !pending_.empty(); }
  /// Returns how long the oldest pending command has waited for its commit, or zero.
  Duration commit_wait() const {
    return pending_.empty() ? Duration::zero() : context_.clock.now - pending_.front().proposed_at;
  }
  /// Returns true if the write of the last command has not started, so that another would share it.
  bool has_unwritten() const { return last_write_number_ == context_.write_number; }
  bool is_replicated() const { return state_.replica().position.index > 0; }
  /// Sends `reply` once every command proposed so far has committed.
  void reply_after_commit(DeferredReply reply);
  void send(DeferredReply reply);
  /// Forgets the commands that are waiting to commit, and returns the replies that waited for them.
  std::vector<DeferredReply> abandon();

  /// Raises the delivery watermark of `lane` if deliveries are getting close to it. The watermark
  /// is the highest sequence that may be delivered. It is logged in place of individual deliveries.
  /// After a restart, all messages up to the watermark are flagged as redelivered.
  void propose_watermark(Lane& lane);
  /// Logs that an auto-delete queue has had a consumer, so that the queue is deleted if no consumer
  /// returns after a restart.
  void note_consumer(Queue& queue);
  /// Logs a command without effect, whose commit shows that all earlier ones are synced. Returns
  /// its index, or 0 if the log is full.
  LogIndex propose_sync(const Queue& queue);
  /// Stores the position of a stream's named reader, and logs it without a sync.
  void store_position(Queue& stream, const std::string& reader, Sequence position);
  /// Like store_position(), but logs with a sync, and deletes the position if `position` is 0.
  /// Fails and changes nothing if the log is full.
  Status change_position(Queue& stream, const std::string& reader, Sequence position);
  /// Deletes the sub-queue `lane` and its files, and logs the deletion.
  ///
  /// The priority 0 sub-queue represents the whole queue, so deleting it also deletes the other
  /// sub-queues. In that case the queue must have no consumers and no waiting Get requests.
  void delete_lane(Lane& lane);
  /// Sets the id of this period of serving, which the next enqueue or watermark logs. A later
  /// leader thereby knows whose deliveries refer to the positions in its log. See v1::Reclaim.
  void set_generation(std::uint64_t generation) { generation_ = unlogged_generation_ = generation; }
  std::uint64_t generation() const { return generation_; }
  /// Logs the generation, unless that has been done. Call when a consumer gets messages of `lane`.
  void log_generation(const Lane& lane);
  /// Retries delivery from the queues for which propose_watermark() failed because the log was
  /// full.
  void on_tick();

 private:
  struct Pending {
    LogIndex index;
    TimePoint proposed_at;
    ShardCommand command;
    std::vector<DeferredReply> replies;
  };

  std::int64_t next_time_ms();
  storage::ReplayedRecord entry_of(const Pending& pending) const;

  ShardStateMachine& state_;
  const ShardContext& context_;
  std::unique_ptr<CommandLog> log_;  // null until start()
  std::deque<Pending> pending_;      // commands waiting to commit, in log order
  std::vector<QueueId> watermark_retries_;
  std::uint64_t generation_ = 0;
  std::uint64_t unlogged_generation_ = 0;  // 0 once a command with the generation was proposed
  std::int64_t time_ms_ = 0;               // the time of the last proposal
  std::uint64_t last_write_number_ = 0;    // see ShardContext::write_number
  std::function<void(storage::ReplayedRecord)> listener_;
};

}  // namespace segue::node
