#pragma once

#include <algorithm>
#include <cstdint>
#include <list>
#include <memory>
#include <vector>

#include "common/base/clock.h"
#include "common/messages/message_batch.h"
#include "node/base/incremental_task_queue.h"
#include "node/base/peer/credit_claim.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/consumer/ack_deadlines.h"
#include "node/queues/consumer/delivery_window.h"
#include "node/queues/consumer/stream_cursor.h"
#include "node/queues/consumer/unacked.h"
#include "segue/v1/delivery_state.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

struct Queue;

/// Returns the length of the longest prefix of `run`, up to `max_count`, that fits in `limit`
/// bytes. Each message counts as its body size plus `overhead`.
std::uint32_t messages_within(const MessageRun& run, std::uint32_t max_count, std::uint64_t limit,
                              std::uint64_t overhead = 0);

/// Returns true if the first message of `run` is large. Such a message is always delivered alone,
/// so that the router can share its body among all its receivers.
inline bool starts_large(const MessageRun& run) {
  return run.batch->any_large_body() && run.batch->body_size(run.begin) >= kMinSharedBytes;
}

/// Returns how many messages of `run` may be delivered together: one large message, or those before
/// the first large one that fit in `room` bytes. The result is at least 1.
std::uint32_t deliverable_count(const MessageRun& run, std::uint64_t room);

/// Tracks the credit and the unacknowledged deliveries of one subscription. A Consumer without a
/// subscription tracks the messages that one session fetched with get requests. Reactor thread
/// only.
class Consumer : public std::enable_shared_from_this<Consumer> {
 public:
  Consumer(PeerId peer, std::uint64_t number, QueueId queue_id = {}, ShardId shard_id = {})
      : peer_(peer), number_(number), queue_id_(queue_id), shard_(shard_id) {}
  ~Consumer();
  Consumer(const Consumer&) = delete;
  Consumer& operator=(const Consumer&) = delete;

  PeerId peer() const { return peer_; }
  std::uint64_t number() const { return number_; }
  ShardId shard() const { return shard_; }
  /// Returns the client's session, or 0 before subscribe() or set_get_session().
  std::uint64_t session() const { return session_; }
  /// Records the session that fetches the messages. Requires for_gets().
  void set_get_session(std::uint64_t session) { session_ = session; }
  /// Orders the consumers of a single-active-consumer queue by arrival. 0 on other queues.
  std::uint64_t candidate_position() const { return candidate_position_; }
  /// See v1::Subscribed. Both are 0 unless the queue has a single active consumer, but a consumer
  /// that displaces others always has the first.
  std::int64_t subscribed_ms() const { return subscribed_ms_; }
  std::int64_t activated_ms() const { return activated_ms_; }

  /// Fills in everything except `router`, for the shard's next leader.
  void save(v1::MovedConsumer& moved, TimePoint now) const;
  /// Continues the delivery numbers and bytes in flight of `moved`. The consumer is then suspended:
  /// it has no credit until resume().
  void restore(const v1::MovedConsumer& moved);
  void resume() { suspended_ = false; }
  bool is_suspended() const { return suspended_; }
  /// Makes the next delivery number `delivered` + 1, so that numbers from before a failure are not
  /// reused. Does nothing once this consumer has had a delivery.
  void continue_after(std::uint64_t delivered);

  /// The peer of the consumers that wait for their router or client to return.
  static constexpr PeerId kAbsentPeer{UINT64_MAX / 2};
  bool is_absent() const { return peer_ == kAbsentPeer; }
  /// Detaches the consumer from its router, and suspends it. It keeps its deliveries, and gets a
  /// `number` of kAbsentPeer. Requires that it has left its queue.
  void make_absent(std::uint64_t number);
  /// Returns null unless the consumer has announced claims, or is absent.
  const v1::Holder* holder() const { return holder_.get(); }
  void set_holder(const v1::Holder& holder) { holder_ = std::make_unique<v1::Holder>(holder); }
  bool announced_claims() const { return holder_ && holder_->router().empty(); }

  void subscribe(Queue& queue, const v1::Subscribe& request);
  /// Sets the subscription time of a consumer that displaces others, or that is absent.
  void set_subscribed_ms(std::int64_t time_ms) { subscribed_ms_ = time_ms; }
  void set_activated_ms(std::int64_t time_ms) { activated_ms_ = time_ms; }
  void read_stream(StreamCursor cursor) {
    stream_ = std::make_unique<StreamCursor>(std::move(cursor));
    reports_positions_ = true;
  }
  /// Makes the deliveries spend the router's credit. A subscription must call this before its first
  /// delivery.
  void set_claim(std::unique_ptr<CreditClaim> claim) { claim_ = std::move(claim); }
  /// Returns null before set_claim().
  CreditClaim* claim() const { return claim_.get(); }
  void set_prefetch(std::uint32_t count, std::uint64_t bytes, bool paused = false) {
    paused_ = paused;
    prefetch_count_ = count;
    prefetch_bytes_ = bytes;
  }
  void pause() { paused_ = true; }
  /// Returns true if the router may return deliveries without passing them on. They are then
  /// counted when the client has received them, and not when they are sent.
  bool may_return_unsent() const { return may_return_unsent_; }
  void allow_unsent_returns() { may_return_unsent_ = true; }
  /// Marks the deliveries up to tag `number` as counted. Returns those that were not counted yet
  /// and are unacknowledged.
  std::vector<Unacked::Numbered> take_uncounted(std::uint64_t number);
  /// Returns the subscribed queue. Returns null after stop(). Also returns null if this Consumer
  /// only tracks messages fetched with Get.
  Queue* queue() const { return queue_; }
  /// Stops deliveries. Outstanding deliveries can still be settled.
  void stop() {
    queue_ = nullptr;
    stopped_ = true;
    end_wait();
  }
  bool stopped() const { return stopped_; }
  /// Stops the consumer because its queue was deleted. Late settlements are then not errors.
  void on_queue_deleted();
  bool queue_gone() const { return queue_gone_; }
  /// Returns the single-active-consumer queue on which this consumer is active or on standby, or
  /// null if there is none. After a cancel without a handover, still returns the queue until the
  /// consumer has settled all its deliveries.
  Queue* candidate_of() const { return candidate_of_; }
  bool for_gets() const { return queue_ == nullptr && !stopped_; }
  /// Returns null unless the consumer reads a stream. Its unacknowledged deliveries then name the
  /// lane kNoLane, so that settling them only returns credit.
  StreamCursor* stream() const { return stream_.get(); }
  static constexpr QueueId kNoLane{0};
  QueueId queue_id() const { return queue_id_; }
  bool no_ack() const { return no_ack_; }
  std::int32_t priority() const { return priority_; }
  bool exclusive() const { return exclusive_; }
  bool displaces() const { return displaces_; }
  /// Returns true if deliveries state their messages' offsets or positions.
  bool reports_positions() const { return reports_positions_; }
  /// Returns true if the client runs several jobs at once with serve(). Such a consumer gets one
  /// message of each group at a time, and its failed jobs always have a retry backoff.
  bool is_worker_pool() const { return is_worker_pool_; }
  bool pauses_on_timeout() const { return pauses_on_timeout_; }

  /// Returns true if the prefetch limits and the window allow another delivery.
  bool has_own_credit() const;
  /// Returns how many more deliveries the prefetch count allows.
  std::uint64_t prefetch_room() const {
    if (no_ack_ || prefetch_count_ == 0) return UINT64_MAX;
    return prefetch_count_ - std::min<std::uint64_t>(unacked_.count(), prefetch_count_);
  }
  /// Returns true if has_own_credit(), unless the consumer has to wait for the router's memory.
  bool has_credit() const { return has_own_credit() && !(claim_ && claim_->is_blocked()); }
  /// See CreditClaim::expects_grant().
  bool expects_grant() const { return claim_ && claim_->expects_grant(); }
  /// Returns how many messages from the start of `run` fit in the current credit. If only the
  /// router's credit is lacking for the first, the consumer's claim begins to wait for it.
  std::uint32_t admits(const MessageRun& run);
  /// Assigns delivery numbers (tags) to the messages in `run` and returns the first. If
  /// `needs_ack`, tracks the messages as unacknowledged. A subscription requires that admits() has
  /// just admitted them.
  std::uint64_t deliver(QueueId queue, const MessageRun& run, bool needs_ack, TimePoint now = {});

  std::uint64_t next_number() const { return next_number_; }
  Unacked& unacked() { return unacked_; }
  const Unacked& unacked() const { return unacked_; }
  /// Returns the numbers of the cancelled deliveries that the client has yet to settle. Those that
  /// have timed out since are no longer in unacked().
  RangeSet& cancelled() { return cancelled_; }
  /// Returns how many of the deliveries `numbers` were cancelled, and have then timed out.
  std::uint64_t count_cancelled_and_gone(NumberRange numbers) const;
  /// Returns the pending settle and requeue tasks, which run one at a time, in order.
  std::list<IncrementalTaskQueue::Task>& tasks() { return tasks_; }
  /// Records that the client has received the deliveries up to tag `number`. Their bytes no longer
  /// count as in flight.
  void received(std::uint64_t number);
  /// See v1::ConsumerCommand.forwarded.
  void forwarded(std::uint64_t number);
  /// Returns the highest tag that the client has reported as received.
  std::uint64_t last_received() const { return last_received_; }
  /// Returns the highest tag that the application may have seen. Later ones are still in transit.
  std::uint64_t last_possibly_seen() const { return window_.last_possibly_seen(); }
  /// Returns how long the deliveries in flight may need to reach the client over a very slow link.
  Duration max_transit_time() const;
  /// Returns the size at which a delivery frame for this consumer is split.
  std::uint64_t frame_bytes(TimePoint now) {
    return window_bytes_ == 0 ? UINT64_MAX : window_.frame_bytes(now);
  }

  /// Returns the consumer's own acknowledgement timeout, or else `queue_timeout`. 0 means none.
  Duration ack_timeout(Duration queue_timeout) const {
    return ack_timeout_ > Duration::zero() ? ack_timeout_ : queue_timeout;
  }
  /// Sets the ack deadline for the delivery tags `numbers`. `deadlines` must outlive the consumer.
  void set_ack_deadline(AckDeadlines& deadlines, NumberRange numbers, TimePoint until) {
    deadlines_ = &deadlines;
    deadlines.set(*this, numbers, until);
  }
  /// Returns true if any delivery has ever had an ack deadline.
  bool uses_ack_deadlines() const { return deadlines_ != nullptr; }
  /// Forgets the ack deadlines of all deliveries before the oldest unacknowledged one.
  void trim_ack_deadlines() {
    if (deadlines_ != nullptr) deadlines_->settled_below(*this, unacked_.lowest(next_number_));
  }

  /// Returns true if the consumer is in its queue's round-robin of consumers with credit.
  bool in_ring() const { return in_ring_; }
  /// Ends a wait for the router's memory, because the consumer no longer needs it.
  void end_wait() {
    if (claim_) claim_->cancel();
  }

 private:
  friend class ConsumerRing;
  friend struct QueueReaders;

  /// Returns the bytes that each of the first `count` messages of `run` takes from the window,
  /// besides its body.
  std::uint64_t overhead_of(const MessageRun& run, std::uint32_t count) const;
  /// Returns how many of the first `count` messages of `run` fit in the router's credit.
  std::uint32_t claim_credit(const MessageRun& run, std::uint32_t count, std::uint64_t overhead);

  PeerId peer_;
  std::uint64_t number_;
  const QueueId queue_id_;
  const ShardId shard_;
  bool suspended_ = false;
  bool paused_ = false;  // by the client or by a timeout
  Queue* queue_ = nullptr;
  bool stopped_ = false;
  bool queue_gone_ = false;
  bool no_ack_ = false;
  bool exclusive_ = false;
  bool displaces_ = false;
  bool reports_positions_ = false;
  bool counts_headers_ = false;
  bool pauses_on_timeout_ = false;
  bool may_return_unsent_ = false;
  bool is_worker_pool_ = false;
  std::int32_t priority_ = 0;
  std::uint32_t prefetch_count_ = 0;
  std::uint64_t prefetch_bytes_ = 0;
  std::uint64_t window_bytes_ = 0;
  std::uint64_t next_number_ = 1;
  std::uint64_t last_received_ = 0;
  std::uint64_t last_counted_ = 0;
  std::uint64_t last_delivery_bytes_ = 0;
  Unacked unacked_;
  RangeSet cancelled_;
  std::unique_ptr<StreamCursor> stream_;
  std::unique_ptr<v1::Holder> holder_;
  std::list<IncrementalTaskQueue::Task> tasks_;
  DeliveryWindow window_;
  Duration ack_timeout_{};
  AckDeadlines* deadlines_ = nullptr;  // null until the first deadline is set
  std::unique_ptr<CreditClaim> claim_;
  std::uint64_t session_ = 0;
  Queue* candidate_of_ = nullptr;
  std::uint64_t candidate_position_ = 0;
  std::int64_t subscribed_ms_ = 0;
  std::int64_t activated_ms_ = 0;
  bool in_ring_ = false;
  std::list<Consumer*>::iterator ring_position_{};
};

}  // namespace segue::node
