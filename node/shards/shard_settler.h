#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "node/shards/drop_log.h"
#include "node/shards/failure_reasons.h"
#include "node/shards/settlement_batch.h"
#include "node/shards/shard_leader.h"
#include "node/shards/unlogged_messages.h"

namespace segue::node {

/// Why a message is permanently removed from its queue.
enum class RemovalReason : std::uint8_t {
  kAcked,
  kRejected,
  kPurged,   // the caller counts the messages, because its ranges may include settled ones
  kDamaged,  // corrupt or missing on disk
  kExpired,
  kMaxlen,
  kDeliveryLimit,
  kReplaced,
  kCancelled,  // the delivery of a message that cancel_unacked() has removed and counted has ended
  kForwarded,  // the message's dead-lettering finished: all target queues, if any, confirmed it
};

/// Why delivered messages return to their queue.
enum class RequeueCause : std::uint8_t {
  kRequested,     // by the application
  kNacked,        // likewise, with basic.nack; see QueueSettings::exempts_nacks
  kWorkerFailed,  // likewise, by a pool of workers, which needs a backoff so that it cannot spin
  kAbandoned,     // the application has not asked for it, so the messages keep their positions
  kSharedCrash,   // likewise, after a crash that another message may have caused
  kSpared,        // likewise, but without the delivery limit, and the retry backoff is added
};

/// Removes, requeues and dead-letters the messages of one shard. Changes to durable queues are
/// batched and submitted to the shard's log once per loop iteration. Changes to transient queues
/// apply immediately. Reactor thread only.
class ShardSettler {
 public:
  ShardSettler(ShardLeader& leader, UnloggedMessages& unlogged, const ShardContext& context)
      : leader_(leader), unlogged_(unlogged), context_(context), drops_(context.log) {}

  /// Permanently removes messages from the queue. Requires that the caller has already taken them
  /// out of the ready or unacknowledged state.
  ///
  /// If the queue has a dead-letter exchange, `reason` decides whether the messages go there. They
  /// do after a rejection, on expiry, and when the length or delivery limit is exceeded.
  void remove(Lane& lane, NumberRange sequences, RemovalReason reason);
  /// Counts dropped messages, and logs them unless a client knows about the drop. remove() does
  /// this itself, except for kPurged and kForwarded. For kQueueDeleted, `messages` must include the
  /// queue's unacknowledged messages, of which the cancelled ones are not counted again.
  void count_dropped(const Lane& lane, DiscardReason reason, std::uint64_t messages);
  /// Returns the next messages to deliver, after removing any expired messages at the queue's head.
  /// If there are very many of those, returns kExpired and schedules another delivery. Passes
  /// over the messages whose keys wait for an old partition, and likewise returns kBusy.
  LaneMessages::Next next(Lane& lane, std::uint32_t max_count);
  /// Returns the messages to deliver starting at `sequence`. Used for messages that were requeued,
  /// or skipped because their message group was busy. If they have expired, removes them and
  /// returns kEmpty.
  LaneMessages::Next next_at(Lane& lane, Sequence sequence, std::uint32_t max_count);
  /// Removes the expired messages listed in `found`, but only if they are ready or in backoff.
  void expire(Lane& lane, const std::vector<NumberRange>& found);
  /// Adds a ready message, which is at `position` in the batch of `keys`, to the index of a
  /// last-value queue. Removes the message that it replaces. Call in the order of the sequences.
  void index_value(Lane& lane, Sequence sequence, BatchKeys& keys, std::uint32_t position);
  /// Removes the messages in `sequences` that are still delayed. Returns how many were removed.
  std::uint64_t cancel_delayed(Lane& lane, NumberRange sequences);
  /// Logs the removal of unacknowledged messages, and counts them as purged. The consumer keeps the
  /// deliveries and their message groups until it settles them or they time out, which then has no
  /// other effect. Requires that none of them is in LaneMessages::replaced().
  void cancel_unacked(Lane& lane, NumberRange sequences);

  /// Requeues delivered messages and increments their delivery counts. Removes those over the
  /// delivery limit. The others become ready after `backoff_ms`. If `backoff_ms` is 0, the queue's
  /// retry backoff applies.
  void requeue(Lane& lane, NumberRange sequences, std::int64_t backoff_ms, RequeueCause cause);
  /// Requeues delivered messages, which wait as in a retry backoff for `delay_ms`. Does not
  /// increment their delivery counts or write a log record, so a restart may end the delay early.
  void release(Lane& lane, NumberRange sequences, std::int64_t delay_ms = 0);
  /// Makes requeued messages ready again once their backoff has elapsed. Handles at most `budget`
  /// ranges of messages, and subtracts the number handled from `budget`. Sets the next timer.
  void end_backoff(Lane& lane, std::size_t& budget);
  /// Logs that the retry backoff of these messages was cut short, so that it cannot return in a
  /// restart or a failover.
  void log_early_retry(Lane& lane, NumberRange sequences);
  /// Schedules delivery from the queue that owns `lane`, if a consumer or a get is waiting.
  void wake(Lane& lane) { context_.queues.wake(lane); }

  /// Sends `reply` after all earlier message removals have committed to the shard's log. If `sync`
  /// is set, also requests an fsync for the removals that flush() has not yet submitted.
  void reply_after_removals(DeferredReply reply, bool sync);
  /// Makes the next flush() request an fsync when it submits message removals to the log.
  void sync_removals() { sync_removals_ = true; }
  /// Submits the batched changes to the shard's log. If the log is out of space, or a backup holds
  /// the removals, keeps them for a later flush().
  void flush();
  /// Returns the time for which the batched changes may still wait. See ShardContext::ack_delay.
  Duration flush_due_in() const;
  /// Calls flush(), or else stays in ShardContext::unflushed.
  void flush_if_due();
  bool has_unflushed() const;
  /// Discards the changes that flush() has not submitted, and returns the replies that waited.
  std::vector<DeferredReply> abandon();
  /// Schedules another flush() for changes that an earlier one has kept.
  void on_tick();
  DropLog& drops() { return drops_; }
  /// A message's dead letter gets the reason that is found here when the message is removed.
  FailureReasons& failure_reasons() { return failure_reasons_; }

 private:
  /// The messages dead-lettered for one reason since the last flush.
  struct DeadBatch {
    v1::DeadReason reason;
    std::string error;
    SettlementBatch messages;
  };

  LaneMessages::Next next_unexpired(Lane& lane, std::uint32_t max_count);
  /// With `may_wait`, the removal waits briefly to share a write. See ShardContext::ack_delay.
  void log_removal(Lane& lane, NumberRange sequences, bool may_wait);
  void replace(Lane& lane, Sequence sequence);
  /// Discards the returned deliveries in `sequences` that were replaced or cancelled, and passes
  /// the other ranges to `handle`. Returns false and does nothing if there are none of the former.
  template <typename Handle>
  bool split_at_replaced(Lane& lane, NumberRange sequences, const Handle& handle);
  void dead_letter(Lane& lane, NumberRange sequences, v1::DeadReason reason);
  void requeue_range(Lane& lane, NumberRange sequences, std::int64_t backoff_ms, bool at_back,
                     RequeueKind kind);
  /// Puts returned messages into a backoff, and returns the time at which it ends.
  std::int64_t begin_backoff(Lane& lane, NumberRange sequences, std::int64_t backoff_ms);
  /// Sets the timers for the end of the lane's backoffs, and for the expiry of their messages.
  void note_backoffs(Lane& lane);
  void on_requeued(Lane& lane, std::span<const NumberRange> ranges);
  void schedule_flush(Duration delay = {});
  template <typename Command>
  void propose_batch(SettlementBatch& batch, bool sync);
  void propose_dead(DeadBatch& dead);

  ShardLeader& leader_;
  UnloggedMessages& unlogged_;
  const ShardContext& context_;
  DropLog drops_;
  FailureReasons failure_reasons_;
  SettlementBatch removals_;
  SettlementBatch requeues_;
  std::vector<DeadBatch> dead_;
  std::vector<DeferredReply> replies_;
  bool sync_removals_ = false;
  bool flush_scheduled_ = false;
  TimePoint flush_due_{};
  std::uint64_t waiting_acks_ = 0;
};

}  // namespace segue::node
