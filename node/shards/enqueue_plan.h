#pragma once

#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "node/queues/dedupe/dedupe_window.h"
#include "node/shards/log/shard_commands.h"
#include "node/shards/shard_leader.h"
#include "node/shards/shard_state_machine.h"
#include "node/shards/unlogged_messages.h"

namespace segue::node {

/// Assigns the messages of one batch to lanes, and then enqueues them. A lane is an internal
/// sub-queue that holds one priority of a queue, or its delayed messages.
///
/// Adding messages for a logged queue reserves sequence numbers. The caller must then call
/// propose(), skip_log() or abandon().
///
/// `positions` are indexes into the batch; an empty list means the entire batch. Reactor thread
/// only.
class EnqueuePlan {
 public:
  using Positions = std::vector<std::uint32_t>;

  /// `from_client` is false for dead letters and for delayed messages that became due. Those bypass
  /// the deduplication window, because their ids were checked when they were first published.
  EnqueuePlan(ShardStateMachine& state, const ShardContext& context, MessageBatchPtr batch,
              bool from_client)
      : state_(state), context_(context), batch_(std::move(batch)), from_client_(from_client) {}

  /// Lets the plan omit the sync or the log, as far as `publish` allows that.
  void follow_terms_of(const v1::ShardPublish& publish) {
    skips_sync_ = publish.skips_sync();
    is_unconfirmed_ = publish.is_unconfirmed();
    is_resent_ = publish.is_resent();
  }

  /// Adds messages for the queue `queue` to the plan. Drops duplicates, sets delayed messages
  /// aside, and refuses messages that exceed a reject-publish limit or quota_room().
  void offer(Queue& queue, Positions positions);
  /// Drops the best-effort messages if `queue` has the trait `drops_best_effort` and is above its
  /// bound. Removes them from `positions`, and returns false if none remain.
  bool drop_best_effort(Queue& queue, const v1::QueueTarget& target, Positions& positions);
  /// Returns how many of the batch's messages max_bytes allows `queue` to accept. Routers enforce
  /// that limit too late for files, because one small batch can fill thousands of lanes.
  std::size_t quota_room(const Queue& queue) const;
  /// Adds messages to the plan like offer(), but ignores duplicates, delays and length limits. If
  /// `dead` is set, the queue will dead-letter the messages instead of delivering them.
  void add(Queue& queue, Positions positions, bool dead = false);
  /// Reports that `queue` has no room for the messages.
  void refuse(const Queue& queue, const Positions& positions);
  /// Reports that the messages belong in other partitions.
  void refuse_as_sealed(QueueId queue, const Positions& positions);

  bool has_logged() const { return !logged_.empty(); }
  bool has_transient() const { return !transient_.empty(); }
  /// Returns true if a queue has dropped a message as a duplicate, or in drop_best_effort().
  bool has_dropped() const { return !dropped_.empty(); }
  /// Returns true if a logged queue dropped a message as a duplicate.
  bool has_logged_duplicates() const { return logged_duplicates_; }
  std::vector<v1::QueueRefusal>& refusals() { return refusals_; }
  /// Returns the batch indexes of the messages that at least one queue accepted. Dropped
  /// messages count as accepted. The list is empty if no message was accepted. Call before
  /// propose().
  Positions accepted_positions() const;

  /// Returns true if the messages for all logged queues may be delivered before they are logged.
  bool may_skip_log(const UnloggedMessages& unlogged) const {
    return has_logged() && all_suit_unlogged_ && !logged_duplicates_ && unlogged.has_room(*batch_);
  }
  /// Enqueues those messages instead of propose(). Requires may_skip_log().
  void skip_log(UnloggedMessages& unlogged);
  /// Adds the messages for logged queues to `command` and submits it to the log, after the unlogged
  /// messages that precede them. Calls abandon() on failure.
  Status propose(ShardLeader& leader, UnloggedMessages& unlogged, EnqueueCommand command);
  /// Enqueues the messages for transient queues, which bypass the log. For `was_delayed`, see
  /// ShardStateMachine::enqueue().
  void apply_transient(bool was_delayed);
  /// Cancels the planned enqueues to logged queues. Releases everything reserved for them, such as
  /// sequence numbers and deduplication ids.
  void abandon();

 private:
  struct TransientTarget {
    Lane* lane;
    Positions positions;
    bool dead;
  };

  void add_to_lane(Lane& lane, Positions positions, bool dead);
  /// Returns true if nobody asked `queue` to keep the messages.
  bool is_expendable_in(const Queue& queue) const {
    return skips_sync_ || (is_unconfirmed_ && !queue.settings.is_durable);
  }
  /// Flags the messages that a failed leader may have delivered without logging them.
  void flag_repeats(const std::vector<EnqueueTarget>& targets) const;
  /// Moves delayed messages from `positions` to the sub-queue where they wait until due. Returns
  /// false if every message was delayed.
  bool divert_delayed(Queue& queue, Positions& positions);
  /// Refuses messages over the queue's limits and removes them from `positions`. Returns false if
  /// none remain.
  bool enforce_limits(Queue& queue, Positions& positions, DedupeFilter& filter);

  ShardStateMachine& state_;
  const ShardContext& context_;
  const MessageBatchPtr batch_;
  const bool from_client_;
  BatchKeys keys_{batch_.get()};
  std::vector<EnqueueTarget> logged_;
  std::vector<TransientTarget> transient_;
  std::unique_ptr<DedupeIds> ids_;  // the batch's deduplication ids, parsed on first use
  Positions dropped_;               // in no order; see has_dropped()
  std::vector<v1::QueueRefusal> refusals_;
  bool logged_duplicates_ = false;
  bool sync_ = false;
  bool skips_sync_ = false;
  bool is_unconfirmed_ = false;
  bool is_resent_ = false;
  bool all_suit_unlogged_ = true;  // of the logged targets
  bool follows_unlogged_ = false;  // one of their lanes has unlogged messages
};

}  // namespace segue::node
