#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "common/messages/message_batch.h"
#include "node/queues/messages/back_requeues.h"
#include "node/queues/messages/dead_letters.h"
#include "node/queues/messages/deferred_messages.h"
#include "node/queues/messages/expiry_state.h"
#include "node/queues/messages/lazy.h"
#include "node/queues/messages/message_window.h"
#include "node/queues/messages/redelivery_tracker.h"
#include "node/queues/messages/retry_schedule.h"
#include "node/queues/proposal_state.h"
#include "node/queues/queue_stats.h"
#include "segue/v1/shard_state.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Determines when a publish is confirmed. kSync waits for the WAL sync, and kInterval only for the
/// WAL write. kTransient does not write the message to the WAL.
enum class QueueDurability : std::uint8_t { kTransient, kInterval, kSync };

/// The delivery order of one lane: which messages are ready, and which comes next. A lane is the
/// sub-queue for one priority, or for delayed messages; Queue is the queue that clients see.
///
/// The cursor separates messages that were handed out from those that were not. A message before
/// the cursor is ready only if it was requeued or is deferred for a resize. Requeued messages are
/// delivered first, unless they were requeued at the back. A message at or after the cursor is
/// ready unless it is unavailable: dead-lettered, in retry backoff, or waiting for its removal to
/// commit.
///
/// Knows nothing about consumers, the log or clocks. Times are Unix milliseconds. An idle queue
/// holds no heap memory. Reactor thread only.
class LaneMessages {
 public:
  /// `totals` must stay valid until the queue is destroyed or attach_totals() replaces it.
  LaneMessages(QueueId id, ShardId shard, QueueTotals& totals);
  ~LaneMessages();
  LaneMessages(const LaneMessages&) = delete;
  LaneMessages& operator=(const LaneMessages&) = delete;

  QueueId id() const { return id_; }
  ShardId shard() const { return shard_; }
  bool durable() const { return durability_ != QueueDurability::kTransient; }
  QueueDurability durability() const { return durability_; }
  void set_durability(QueueDurability durability) {
    const bool was_durable = durable();
    durability_ = durability;
    if (durable() && !was_durable) mark_all_delivered();
  }
  /// Gives a transient queue, which logs no delivery watermark, one for its next recovery.
  void mark_all_delivered() { apply_watermark(window_.applied_through()); }

  MessageWindow& window() { return window_; }
  const MessageWindow& window() const { return window_; }
  ExpiryState& expiry() { return expiry_; }
  const ExpiryState& expiry() const { return expiry_; }
  RedeliveryTracker& redeliveries() { return redeliveries_; }
  const RedeliveryTracker& redeliveries() const { return redeliveries_; }
  ProposalState& proposed() { return proposed_; }
  const ProposalState& proposed() const { return proposed_; }
  QueueStats& stats() { return stats_; }
  const QueueStats& stats() const { return stats_; }
  const DeadLetters& dead() const { return sets_->dead; }
  /// Sets DeadLetters::transient_id(), unless there are no dead letters.
  void set_dead_transient_id(std::uint64_t id) {
    if (!dead().empty()) sets_.edit().dead.set_transient_id(id);
  }

  // ---- Counts

  Sequence cursor() const { return cursor_; }
  std::uint64_t ready() const { return ready_; }
  std::uint64_t unacked() const { return unacked_; }
  bool has_requeued() const { return !sets_->requeued.empty(); }
  /// Returns the number of ready messages that the cursor has not reached.
  std::uint64_t undelivered() const {
    return ready_ - std::min(requeued_count() + deferred().messages().count(), ready_);
  }
  const DeferredMessages& deferred() const { return sets_->deferred; }
  /// Returns false if no message is ready, or if all ready messages wait for an old partition.
  bool has_deliverable() const {
    return ready_ > deferred().messages().count() || deferred().first_unchecked();
  }
  std::uint64_t in_backoff() const { return sets_->backoff.count(); }
  /// Returns when the earliest retry backoff ends, or kNever.
  std::int64_t next_retry_ms() const { return sets_->backoff.next_ms(); }
  /// Returns the number of messages that become dead letters once the log has committed that.
  std::uint64_t dying() const { return sets_->dying.count(); }
  void add_dying(NumberRange range) { sets_.edit().dying.add(range); }
  /// Returns the number of message ranges that are being removed without delivery, such as expired
  /// messages. A range counts until the log commits its removal.
  std::size_t pending_removal_ranges() const { return sets_->removing.ranges().size(); }
  /// Returns the number of ranges of messages that wait for a dead-letter target or a retry.
  std::uint64_t waiting_ranges() const {
    return sets_->dead.ranges() + sets_->dying.ranges().size() + sets_->backoff.spans().size();
  }
  std::size_t ranges_at_back() const { return sets_->back.messages().ranges().size(); }
  /// Returns the total body size of the ready messages. Is 0 until track_ready_bytes() is called.
  std::uint64_t ready_bytes() const { return ready_bytes_; }
  std::uint64_t mean_ready_bytes() const { return ready_ == 0 ? 0 : ready_bytes_ / ready_; }
  /// Starts maintaining ready_bytes(), or stops if `disk` is null. `disk` supplies the sizes of
  /// stored messages and must outlive the queue.
  void track_ready_bytes(const storage::MessageStore* disk);
  /// Counts this queue in `totals` from now on, instead of in its previous QueueTotals.
  /// `stored_bytes` is the size of the queue's message bodies on disk.
  void attach_totals(QueueTotals& totals, std::uint64_t stored_bytes);
  QueueTotals& totals() const { return *totals_; }
  /// Returns the oldest ready message, if there is one.
  std::optional<Sequence> oldest_ready(const storage::MessageStore& disk) const;

  /// The state of the lane's shard, which determines how much check_counts() can verify.
  enum class Phase : std::uint8_t {
    kFollowing,  // the counts of ready and unacknowledged messages are not maintained
    kSettling,   // some removals may not have committed yet
    kSettled,    // every removal has committed
  };
  /// Recounts the messages in memory and on disk, and fails if a cached count differs. Visits every
  /// run of messages, so it is meant for tests. May fail after damage to the disk.
  Status check_counts(const storage::MessageStore& disk, Phase phase) const;

  // ---- Applying committed commands, in log order

  /// Appends messages from `batch` and makes them ready. `positions` lists their indexes in the
  /// batch; an empty list selects the whole batch. They get sequence numbers starting at `first`.
  void apply_enqueue(Sequence first, const MessageBatchPtr& batch,
                     std::span<const std::uint32_t> positions, std::int64_t arrived_ms);
  /// Appends messages that the queue's length limit rejected, and dead-letters them immediately.
  /// Each queue numbers its dead letters; these get numbers starting at `first_number`. The other
  /// arguments are as for apply_enqueue().
  void apply_enqueue_dead(Sequence first, const MessageBatchPtr& batch,
                          std::span<const std::uint32_t> positions, std::int64_t time_ms,
                          std::uint64_t first_number);
  void apply_settle(NumberRange range, storage::MessageStore& disk);
  void apply_watermark(Sequence watermark);
  /// Turns messages into dead letters, which stay in the queue until they are forwarded.
  void apply_dead(const DeadLetters::Range& range);

  // ---- Messages that are delivered before they are logged; see UnloggedMessages

  /// Makes the messages of the next apply_enqueue() unlogged.
  void begin_unlogged() {
    unlogged_from_ = std::min(unlogged_from_, window_.end());
    window_.begin_uncommitted();
  }
  /// Records that the log has been given a message with the sequence number `last`.
  void end_unlogged(Sequence last) {
    unlogged_from_ = last.next() < window_.end() ? last.next() : kNoSequence;
  }
  /// Returns the first sequence number that is used but unknown to the log, or kNoSequence. No
  /// command may refer to it or a later one, because a new leader would reuse them.
  Sequence unlogged_from() const { return unlogged_from_; }

  // ---- Checkpoints and recovery

  /// Fills `state` for a checkpoint. Returns false if the queue never had a message.
  bool save(v1::QueueState& state) const;
  using SavedBackoffs = google::protobuf::RepeatedPtrField<v1::RestingRange>;
  /// Saves the retry backoffs within `range`, which save() omits. Each uses one unit of `budget`.
  /// Returns the sequence number at which to continue, or 0 when all are saved.
  std::uint64_t save_backoffs(NumberRange range, std::size_t& budget, SavedBackoffs& saved) const;
  void restore(const v1::QueueState& state);
  /// The position of prepare_to_serve() between two calls.
  struct Preparation {
    bool is_counting = false;
    std::uint64_t sequence = 1;
    int listed_backoffs = 0;  // how many of the handover's backoffs were adopted
  };
  /// Counts the unsettled messages as ready, except for dead letters and messages in retry backoff.
  /// Each range of those uses one unit of `budget`. Returns kDone when it has finished. `saved` is
  /// the previous leader's state, or null. A command that is applied meanwhile makes the count
  /// wrong, so start again with a new `progress` then.
  Step prepare_to_serve(const storage::MessageStore& disk, const v1::LaneHandover* saved,
                        std::int64_t now_ms, Preparation& progress, std::size_t& budget);
  /// Ends recovery. Requires that prepare_to_serve() has finished.
  void finish_replay(const storage::MessageStore& disk);
  /// Moves the unlogged delivery state into `saved`. Until the next finish_replay(), the queue may
  /// only apply commands and store messages.
  void hand_over(v1::LaneHandover& saved);
  /// Returns true if `saved`, which may come from a peer, refers only to this queue's sequences.
  bool can_resume(const v1::LaneHandover& saved) const;
  /// Continues where hand_over() stopped. Call directly after finish_replay().
  void resume(const v1::LaneHandover& saved);
  /// Forgets the commands that were proposed, but may never commit, and the uncommitted messages.
  void forget_proposed(storage::MessageStore& disk);
  /// Discards the recovered messages. Transient queues do this after a restart.
  void start_empty();

  // ---- Delivering

  enum class Wait : std::uint8_t {
    kNothing,  // no need to wait: the messages in Next::run can be delivered now
    kEmpty,    // no message is ready
    kDisk,     // the next message must be loaded from disk
    /// The WAL must first record that the next message may be delivered. That record lets the node
    /// flag the message as redelivered after a crash.
    kWatermark,
    kExpired,  // the messages in Next::run have expired; pass them to take_expired()
    kBusy,     // the search has done enough work for one loop iteration
  };
  struct Next {
    Wait wait = Wait::kEmpty;
    MessageRun run;
  };
  /// Peeks at the next messages to deliver. Returns at most `max_count` consecutive messages.
  Next next(std::uint32_t max_count, std::int64_t now_ms);
  /// Switches delivery by message group on or off. While it is on, next() ignores requeued and
  /// skipped messages. The caller fetches them with next_at() when their group can be delivered.
  void select_by_sequence(bool on);
  /// Notes that the keys of all messages that are requeued or in retry backoff must be read again,
  /// because neither the log nor a checkpoint has them.
  void forget_keys();
  /// Returns the first such messages that the cursor has passed, kDisk, or else kEmpty. A backoff
  /// may have ended since.
  Next next_unkeyed(std::uint32_t max_count);
  void add_unkeyed(NumberRange range) { sets_.edit().unkeyed.add(range); }
  /// Returns true if any of the messages was unkeyed.
  bool end_unkeyed(NumberRange range) {
    return !sets_->unkeyed.empty() && sets_.edit().unkeyed.remove(range) > 0;
  }
  /// Returns the first range of unkeyed messages before the cursor.
  std::optional<NumberRange> first_unkeyed() const;
  bool is_in_backoff(Sequence sequence) const;
  const RetrySchedule& backoffs() const { return sets_->backoff; }
  const RangeSet& requeued() const { return sets_->requeued; }
  /// Returns consecutive requeued or skipped messages starting at `sequence`, or kEmpty if that
  /// message is no longer ready.
  Next next_at(Sequence sequence, std::uint32_t max_count, std::int64_t now_ms);
  /// Passes over the messages in `run` because their message group is busy. They stay ready, and
  /// next_at() returns them later. `run` must be a prefix of the messages from next().
  void skip(const MessageRun& run);
  /// Sets the keys that must wait for an old partition, and releases all others.
  void await_keys(std::shared_ptr<const AwaitedKeys> keys) {
    if (keys || sets_.allocated()) sets_.edit().deferred.await(std::move(keys));
  }
  /// Passes over the leading messages of `run`, from next(), whose keys are awaited. They stay
  /// ready, and next() returns them again once their keys are released.
  void defer_awaited(const MessageRun& run);
  /// Marks the messages in `run` as delivered and unacknowledged. They must be a prefix of the
  /// messages from next() or next_at().
  void take(const MessageRun& run);
  /// Like take(), but for the ready messages in `range`, which may be anywhere in the lane or only
  /// on disk. Returns their ranges. The earlier ready messages keep their order. `awaits_keys` is
  /// true in a partition whose keys may have to wait for an old one.
  std::vector<NumberRange> take_anywhere(NumberRange range, bool awaits_keys,
                                         const storage::MessageStore& disk);
  /// Makes messages that the log has removed unacknowledged and cancelled(). Returns false and does
  /// nothing if any of them exists.
  bool take_cancelled(NumberRange range, bool awaits_keys, const storage::MessageStore& disk);
  /// Lowers the unacknowledged count for `count` messages that are about to be removed or requeued.
  void end_unacked(std::uint64_t count);
  /// Requeues delivered messages. They keep their original positions in the queue.
  void make_ready(NumberRange range);
  /// Requeues delivered messages behind all ready messages. After a restart or a shard move, they
  /// have their original positions again.
  void make_ready_at_back(NumberRange range);
  /// Postpones the redelivery of the messages in `range` until the time `until_ms`. Log replay
  /// passes 0 to cancel an earlier postponement.
  void schedule_retry(NumberRange range, std::int64_t until_ms);
  /// Makes messages ready again once their retry backoff has elapsed, and returns their ranges.
  /// Each range uses one unit of `budget`. Stops when `budget` reaches 0.
  std::vector<NumberRange> end_backoff(std::int64_t now_ms, std::size_t& budget);
  /// Removes and returns the retry backoffs of a sub-queue that is about to be destroyed.
  RetrySchedule take_backoffs() { return std::exchange(sets_.edit().backoff, {}); }

  // ---- Taking ready messages without delivering them. The caller must then settle them.

  struct Purged {
    /// The sequence numbers of the ready messages. A range may also span messages that are already
    /// settled or in `backoff`, so use `count` for the number of messages.
    RangeSet ready;
    RetrySchedule backoff;
    std::uint64_t count = 0;

    bool empty() const { return ready.empty() && backoff.empty(); }
  };
  /// Takes all messages that are ready or in retry backoff, without visiting the backoffs.
  Purged take_all();
  /// Returns the first range of ready messages, even if they are only on disk. Moves the cursor
  /// past the unavailable messages before them, so that the next call need not skip those again.
  std::optional<NumberRange> seek_head(const storage::MessageStore& disk);
  /// Takes consecutive ready messages from the head of the queue, even if they are only on disk.
  /// Stops after `max_count` messages, or once their bodies total `enough_bytes`. Returns nullopt
  /// if no message is ready.
  std::optional<NumberRange> take_head(std::uint64_t max_count, std::uint64_t enough_bytes,
                                       const storage::MessageStore& disk);
  /// Withdraws messages from delivery and returns their ranges. `found` must list only unsettled
  /// messages. Those that are not ready, such as unacknowledged ones, are skipped.
  std::vector<NumberRange> withdraw(const std::vector<NumberRange>& found);
  /// Withdraws the messages in `range` that are ready or in retry backoff. Returns them with the
  /// ends of their backoffs, which are 0 for the ready ones.
  std::vector<RetrySchedule::Part> withdraw_any(NumberRange range,
                                                const storage::MessageStore& disk);
  /// Withdraws the messages of `found` that are in retry backoff, and returns their ranges. Skips
  /// the reserved ones whose backoff ends by `reserved_until_ms`.
  std::vector<NumberRange> withdraw_backoffs(const std::vector<NumberRange>& found,
                                             std::int64_t reserved_until_ms);
  /// Reserves messages from withdraw_any(): puts them into a retry backoff instead of settling
  /// them.
  void postpone_withdrawn(NumberRange range, std::int64_t until_ms);
  /// Takes an unsettled message that a newer one replaces. Returns false if a consumer has it. It
  /// is then in replaced() until end_replaced().
  bool take_replaced(Sequence sequence);
  /// Adds unacknowledged messages to replaced() and cancelled().
  void add_cancelled(NumberRange range);
  /// Returns the unacknowledged messages that the log has removed, because they were replaced or
  /// cancelled. They must not be requeued.
  const RangeSet& replaced() const { return sets_->replaced; }
  /// Returns the messages of replaced() whose jobs were cancelled, as opposed to replaced by a
  /// newer value. A shard move does not carry this distinction.
  const RangeSet& cancelled() const { return sets_->cancelled; }
  void end_replaced(NumberRange range);
  void take_expired(const MessageRun& run) { take_ready(run); }
  /// Marks delayed messages as no longer waiting, because they are due or were cancelled. Call only
  /// on the sub-queue that holds delayed messages.
  void take_delayed(const std::vector<NumberRange>& ranges);
  /// Returns true if the message has been delivered, and has not returned. Requires that it has not
  /// been removed.
  bool is_delivered(Sequence sequence) const;
  /// Returns the delayed messages in `range` that have been neither enqueued nor cancelled yet.
  std::vector<NumberRange> find_waiting(NumberRange range, const storage::MessageStore& disk) const;
  bool is_unavailable(Sequence sequence) const;
  /// Returns the first run of messages within `range` that are neither settled nor dead letters.
  std::optional<NumberRange> first_unsettled(NumberRange range,
                                             const storage::MessageStore& disk) const;

  // ---- Loading ready messages from disk

  struct LoadPlan {
    Sequence from;
    Sequence through;
    /// True if the read fetches requeued or deferred messages. False if it prefetches undelivered
    /// ones.
    bool requeued = false;
  };
  /// Returns the next range to read from disk. The goal is to keep about `window` bytes of upcoming
  /// deliveries in memory. Returns nullopt if enough is loaded or a load is in progress.
  std::optional<LoadPlan> plan_load(std::uint64_t window) const;
  /// Adds the messages read from disk to memory. Returns the ranges of missing or corrupt messages.
  /// Those messages are no longer ready, and the caller must settle them.
  std::vector<NumberRange> finish_load(const LoadPlan& plan, const storage::LoadedMessages& loaded);

  /// Frees the internal containers that are empty, so that an idle queue uses no heap memory.
  void release_if_idle();
  bool has_memory() const {
    return window_.has_memory() || sets_.allocated() || redeliveries_.has_memory();
  }

 private:
  /// Normally, messages before `cursor_` (the next sequence to deliver) have been delivered and all
  /// others are ready. These sets hold the exceptions.
  struct Sets {
    RangeSet requeued;  // requeued or skipped messages that are waiting for delivery
    BackRequeues back;  // messages requeued at the back; they move to `requeued` in their turn
    RangeSet removing;  // undelivered messages whose removal is waiting to commit
    RangeSet dying;
    RangeSet replaced;
    RangeSet cancelled;  // a subset of `replaced`
    RangeSet reserved;   // see postpone_withdrawn(); has meaning only for messages in `backoff`
    RangeSet unkeyed;    // see forget_keys()
    DeadLetters dead;
    RetrySchedule backoff;
    DeferredMessages deferred;
    /// The sequence number of a requeued message that next_at() did not find in memory. It tells
    /// plan_load() what to read from disk.
    Sequence wanted{0};

    bool empty() const {
      return requeued.empty() && back.empty() && removing.empty() && dying.empty() &&
             dead.empty() && backoff.empty() && deferred.empty() && replaced.empty() &&
             unkeyed.empty();
    }
  };

  MessageWindow::Appended append(Sequence first, const MessageBatchPtr& batch,
                                 std::span<const std::uint32_t> positions, std::int64_t arrived_ms);
  std::uint64_t requeued_count() const {
    return sets_->requeued.count() + sets_->back.messages().count();
  }
  /// Replaces the logged backoffs, some of which have ended, with the previous leader's.
  Step adopt_backoffs(const v1::LaneHandover& saved, Preparation& progress, std::size_t& budget);
  /// Subtracts the unavailable messages from the counts of ready ones.
  Step discount_unavailable(const storage::MessageStore& disk, std::uint64_t& at,
                            std::size_t& budget);
  /// Moves the first messages that were requeued at the back to the head of the queue.
  NumberRange advance_back();
  /// Returns the messages in `range` that were requeued at the back to their original positions.
  void restore_positions(NumberRange range);
  /// Moves the messages in `range` that are deferred or at the back to the requeued ones.
  void gather_ready(NumberRange range);
  /// Forgets ready messages before the cursor, without changing the counts.
  void remove_passed(NumberRange range);
  /// Returns the first range of ready messages in delivery order, including messages on disk.
  std::optional<NumberRange> find_head(const storage::MessageStore& disk);
  Next next_requeued(NumberRange range, std::uint32_t max_count, std::int64_t now_ms) const;
  Next next_undelivered(std::uint32_t max_count, std::int64_t now_ms);
  /// Shortens `run` to the messages that the watermark and their expiry treat alike.
  Next check_deliverable(MessageRun run, std::int64_t now_ms) const;
  /// Returns the next consecutive undelivered messages that are in memory, up to sequence number
  /// `through`. Moves `cursor_` past messages that cannot be delivered, such as dead letters.
  std::optional<MessageRun> first_undelivered(Sequence through);
  /// Returns the first range of ready messages at or after `cursor_`, including messages on disk.
  std::optional<NumberRange> undelivered_head(const storage::MessageStore& disk) const;
  /// Finds the first range, at or after `sequence`, of messages that are dead letters, in retry
  /// backoff or being removed. Returns false if there is none.
  bool find_unavailable(std::uint64_t sequence, NumberRange* found) const;
  void skip_dead_gap();
  /// Moves `cursor_` past messages that will not be delivered.
  void skip_to(Sequence sequence);
  /// Moves `cursor_` past `last`. The ready messages that it passes stay ready.
  void pass_over(Sequence last, bool awaits_keys, const storage::MessageStore& disk);
  void advance_cursor(const MessageRun& run);
  void take_ready(const MessageRun& run);
  /// Returns the first run of unsettled messages within `range`, whether in memory or on disk.
  std::optional<NumberRange> first_present(NumberRange range,
                                           const storage::MessageStore& disk) const;
  void on_requeued(NumberRange range);
  /// Makes the next expiry scan visit messages that an earlier one may have had to leave.
  void schedule_expiry_rescan(NumberRange range);
  LoadPlan plan_requeued_load(const RangeSet& wanted, NumberRange first) const;
  std::optional<LoadPlan> plan_gap_load(std::uint64_t window) const;
  /// Adds the loaded messages that are in `ready` to memory, and appends the missing ones to
  /// `lost`.
  void finish_requeued_load(const RangeSet& ready, const LoadPlan& plan,
                            const storage::LoadedMessages& loaded, std::vector<NumberRange>& lost);
  std::vector<NumberRange> finish_gap_load(const LoadPlan& plan,
                                           const storage::LoadedMessages& loaded);
  /// Corrects the counts after `count` ready messages turned out to be missing or corrupt.
  void on_lost(std::uint64_t count);
  void set_ready(std::uint64_t ready);
  /// Lowers the ready count, but not below 0. After damage to the disk, the count is only an
  /// estimate.
  void subtract_ready(std::uint64_t count) { set_ready(ready_ - std::min(count, ready_)); }
  void subtract_ready_bytes(std::uint64_t bytes) {
    if (sizes_ != nullptr) ready_bytes_ -= std::min(bytes, ready_bytes_);
  }
  void join_totals();
  void leave_totals();

  const QueueId id_;
  MessageWindow window_;
  ExpiryState expiry_;
  RedeliveryTracker redeliveries_;
  QueueStats stats_;
  // [[no_unique_address]] saves memory: the three fields after `proposed_` can use its padding.
  [[no_unique_address]] ProposalState proposed_;
  const ShardId shard_;
  QueueDurability durability_ = QueueDurability::kSync;
  bool by_sequence_ = false;
  Sequence cursor_{1};
  Sequence unlogged_from_ = kNoSequence;
  Lazy<Sets> sets_;
  std::uint64_t ready_ = 0;
  std::uint64_t unacked_ = 0;
  std::uint64_t ready_bytes_ = 0;
  /// Supplies the sizes of on-disk messages for `ready_bytes_`. Null if that counter is disabled.
  const storage::MessageStore* sizes_ = nullptr;
  QueueTotals* totals_;
};

}  // namespace segue::node
