#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "node/shards/shard_leader.h"
#include "node/shards/shard_state_machine.h"

namespace segue::node {

/// Delivers the messages that nobody asked to keep before they are logged. Those that are settled
/// in time never reach the log. See docs/design/unlogged-messages.md.
///
/// Such a message has an ordinary position in its queue. Only the leader knows that position, so a
/// checkpoint omits it, and ShardStateMachine::follow() takes it back. Reactor thread only.
class UnloggedMessages {
 public:
  /// The references must outlive this object.
  UnloggedMessages(ShardStateMachine& state, ShardLeader& leader, const ShardContext& context)
      : state_(state), leader_(leader), context_(context) {}

  /// Returns true if `count` more messages of `queue` would go straight to its consumers, and the
  /// queue promises nothing that needs the log.
  static bool suits(const Queue& queue, std::uint64_t count);
  /// Returns false if `batch` must be logged at once, to limit what a crash can lose.
  bool has_room(const MessageBatch& batch) const;
  /// Makes the messages ready. Requires has_room(), and that the targets have reserved their
  /// positions in queues that suit. `sync` applies if the messages are logged later.
  void add(const MessageBatchPtr& batch, BatchKeys& keys, const std::vector<EnqueueTarget>& targets,
           bool sync);

  /// Logs all unsettled messages. Returns NO_SPACE if some remain, because the log is full.
  Status log_all() { return log_until(TimePoint::max()); }
  /// Passing false logs all messages, and makes has_room() false until the next call.
  void allow(bool is_allowed);
  /// Logs the messages that have been unsettled for too long, and forgets the settled ones.
  void log_due();
  /// Returns when log_due() must be called next.
  TimePoint next_timer() const;
  /// Gives up the messages that could not be logged. Call when the shard stops serving.
  void abandon();

 private:
  struct Target {
    QueueId queue;
    NumberRange sequences;
    std::optional<std::int64_t> ttl_ms;
  };
  /// The messages of one batch. The batch itself is freed as soon as they are settled.
  struct Publish {
    std::vector<Target> targets;
    TimePoint due;
    std::uint64_t bytes = 0;
    bool sync = false;
  };

  /// Returns the first unsettled messages of `queue` within `range`, which may be empty.
  std::optional<MessageRun> first_unsettled(QueueId queue, NumberRange range) const;
  bool is_settled(const Publish& publish) const;
  /// Returns a command with the unsettled messages of `publish`.
  EnqueueCommand command_for(const Publish& publish) const;
  Status log_until(TimePoint time);
  void remove_oldest();

  ShardStateMachine& state_;
  ShardLeader& leader_;
  const ShardContext& context_;
  std::deque<Publish> publishes_;
  bool is_allowed_ = true;
  TimePoint retry_at_{};  // after the log was full
};

}  // namespace segue::node
