#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "node/shard/settlement_batch.h"
#include "node/shard/shard_leader.h"

namespace segue::node {

/// Why a message is permanently removed from its queue.
enum class RemovalReason : std::uint8_t {
  kAcked,
  kRejected,
  kPurged,
  kDamaged,  // corrupt or missing on disk
  kExpired,
  kMaxlen,
  kDeliveryLimit,
  kForwarded,  // a dead letter that all its target queues confirmed, or that has no target
};

/// Removes, requeues and dead-letters the messages of one shard. Changes to durable queues are
/// batched and proposed once per loop iteration. Changes to transient queues apply immediately.
/// Reactor thread only.
class ShardSettler {
 public:
  ShardSettler(ShardLeader& leader, const ShardContext& context)
      : leader_(leader), context_(context) {}

  /// Permanently removes messages that no longer count as ready or unacknowledged. If the queue has
  /// a dead-letter exchange, rejected, expired and over-limit messages become dead letters instead.
  void remove(Lane& lane, NumberRange sequences, RemovalReason reason);
  /// Returns the next messages to deliver, after removing any expired messages at the queue's head.
  Queue::Next next(Lane& lane, std::uint32_t max_count);
  /// Returns the requeued or skipped messages starting at `sequence`. If they have expired, removes
  /// them and returns kEmpty.
  Queue::Next next_at(Lane& lane, Sequence sequence, std::uint32_t max_count);
  /// Removes the expired messages listed in `found`, but only if they are ready for delivery.
  void expire(Lane& lane, const std::vector<NumberRange>& found);
  /// Removes the delayed messages in `sequences` that are still waiting. Returns their number.
  std::uint64_t cancel_delayed(Lane& lane, NumberRange sequences);

  /// Requeues delivered messages and counts the delivery. Removes those over the delivery limit.
  /// The others become ready after `backoff_ms` or, if that is 0, after the queue's retry backoff.
  void requeue(Lane& lane, NumberRange sequences, std::int64_t backoff_ms = 0);
  /// Requeues delivered messages immediately, without counting the delivery or logging anything.
  void release(Lane& lane, NumberRange sequences);
  /// Makes messages ready whose backoff has elapsed. See Queue::end_backoff() for `budget`.
  void end_backoff(Lane& lane, std::size_t& budget);
  /// Schedules delivery from the queue that owns `lane`, if a consumer or a get is waiting.
  void wake(Lane& lane) { context_.queues.wake(lane); }

  /// Sends `reply` once all message removals so far have committed. With `sync`, the removals that
  /// are still batched commit only after an fsync.
  void reply_after_removals(DeferredReply reply, bool sync);
  /// Makes the batched removals commit only when they are synced to disk.
  void sync_removals() { sync_removals_ = true; }
  /// Proposes the batched changes. Those that do not fit in the log stay batched.
  void flush();
  /// Schedules another flush() for changes that did not fit in the log.
  void on_tick();

 private:
  /// The messages dead-lettered for one reason since the last flush.
  struct DeadBatch {
    v1::DeadReason reason;
    SettlementBatch messages;
  };

  void dead_letter(Lane& lane, NumberRange sequences, v1::DeadReason reason);
  void requeue_range(Lane& lane, NumberRange sequences, std::int64_t backoff_ms);
  void on_requeued(Lane& lane, std::span<const NumberRange> ranges);
  bool has_unflushed() const;
  void schedule_flush();
  template <typename Command>
  void propose_batch(SettlementBatch& batch, bool sync);
  void propose_dead(DeadBatch& dead);

  ShardLeader& leader_;
  const ShardContext& context_;
  SettlementBatch removals_;
  SettlementBatch requeues_;
  std::vector<DeadBatch> dead_;
  std::vector<DeferredReply> replies_;
  bool sync_removals_ = false;
  bool flush_scheduled_ = false;
};

}  // namespace segue::node
