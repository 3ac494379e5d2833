#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "router/base/ids.h"
#include "router/session/pipelining_detector.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Publish credit is the number of bytes that a client may still send. Each message uses its body
/// size plus this overhead.
inline constexpr std::uint64_t kMessageCost = 64;

/// Tracks one session's publishing: the next sequence number, the remaining credit and the results
/// for the next Confirm. Outlives the session until its last publish completes. Not thread-safe.
class PublishLedger {
 public:
  struct Options {
    SessionId session;
    std::string vhost;
    /// An empty id disables deduplication.
    std::string producer_id;
    std::uint64_t producer_epoch = 0;
    std::uint64_t credit_bytes = 0;
    std::uint32_t max_unconfirmed = 0;
    /// The memory limit for the metadata (headers and sizes) of unconfirmed batches.
    std::uint64_t max_batch_bytes = 0;
    /// The publish window that the client was last told, or 0 if it does not observe one.
    std::uint64_t window_bytes = 0;
    /// Once a shard has rejected a persistent message because it is full or unavailable, rejects
    /// the later synced batches to that shard too. They would otherwise overtake the first one's
    /// resend.
    bool resends_in_order = false;
  };

  /// Counts memory beyond the session's credit until it is destroyed. The ledger must outlive it.
  class Charge {
   public:
    Charge() = default;
    Charge(Charge&& other) noexcept { *this = std::move(other); }
    /// Leaves the previous charge to `other`, whose destructor returns it.
    Charge& operator=(Charge&& other) noexcept {
      std::swap(ledger_, other.ledger_);
      std::swap(batch_bytes_, other.batch_bytes_);
      std::swap(bytes_, other.bytes_);
      return *this;
    }
    ~Charge() {
      if (ledger_ == nullptr) return;
      SEGUE_CHECK(batch_bytes_ <= ledger_->batch_bytes_ && bytes_ <= ledger_->charged_bytes_);
      ledger_->batch_bytes_ -= batch_bytes_;
      ledger_->charged_bytes_ -= bytes_;
    }

   private:
    friend class PublishLedger;
    Charge(PublishLedger& ledger, std::uint64_t batch_bytes, std::uint64_t bytes)
        : ledger_(&ledger), batch_bytes_(batch_bytes), bytes_(bytes) {
      ledger.batch_bytes_ += batch_bytes;
      ledger.charged_bytes_ += bytes;
    }

    PublishLedger* ledger_ = nullptr;
    std::uint64_t batch_bytes_ = 0;
    std::uint64_t bytes_ = 0;
  };

  explicit PublishLedger(Options options)
      : options_(std::move(options)), granted_bytes_(options_.credit_bytes) {}

  const Options& options() const { return options_; }
  /// Sets the producer identity. Must be called before the first publish.
  void set_producer(const std::string& id, std::uint64_t epoch) {
    options_.producer_id = id;
    options_.producer_epoch = epoch;
  }

  /// Admits `count` messages numbered from `first_seq` and charges `cost` bytes of credit.
  /// `batch_bytes` is the size of their metadata. Returns an error on a protocol violation, in
  /// which case the caller must close the session.
  Status admit(std::uint64_t first_seq, std::uint32_t count, std::uint64_t cost,
               std::uint64_t batch_bytes);
  /// Returns true if admit() would accept such a batch, and the publish window is not used up. Any
  /// batch has room while nothing is unconfirmed.
  bool has_room(std::uint32_t count, std::uint64_t cost, std::uint64_t batch_bytes) const;

  /// These three functions record an outcome for the next Confirm frame, and allow the client to
  /// send `cost` more bytes. Each sequence number must be confirmed or rejected exactly once.
  void confirm(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost,
               v1::Durability durability);
  void confirm_unroutable(std::uint64_t seq, std::uint64_t cost);
  void reject(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost,
              const v1::Error& error, const std::vector<std::string>& queues);

  /// Records memory that an unconfirmed batch uses. admit() refuses batches whose metadata would
  /// take the total `batch_bytes` above max_batch_bytes. `overhead` is all memory beyond the
  /// batch's credit: headers, targets and fan-out copies.
  [[nodiscard]] Charge charge_batch(std::uint64_t batch_bytes, std::uint64_t overhead) {
    total_overhead_ += overhead;
    return {*this, batch_bytes, overhead};
  }
  /// Records other memory, such as that of a waiting request. It does not affect amplification().
  [[nodiscard]] Charge charge(std::uint64_t bytes) { return {*this, 0, bytes}; }

  bool has_results() const {
    return !confirmed_.empty() || !unroutable_.empty() || !rejected_.empty();
  }
  /// Moves the recorded confirms and rejections into `confirm`, merging adjacent ranges. Also fills
  /// in the client's publish credit, as a running total of bytes since the session began.
  void take_results(v1::Confirm& confirm);

  /// Returns the sequence number after the last admitted message, or after the last one that the
  /// client has sent. They differ while PublishBatches waits for credit.
  std::uint64_t admitted_end() const { return next_seq_; }
  std::uint64_t received_end() const { return std::max(next_seq_, received_end_); }
  void set_received_end(std::uint64_t seq) { received_end_ = seq; }
  /// Returns the number of messages admitted since the session began.
  std::uint64_t published() const { return published_; }
  std::uint64_t unconfirmed() const { return unconfirmed_; }
  /// Returns those messages, plus the ones that were read but wait for credit.
  std::uint64_t unanswered() const { return unconfirmed_ + received_end() - next_seq_; }
  std::uint64_t granted_bytes() const { return granted_bytes_; }
  /// Sets the publish window, and the limit that determines it. Returns true if the client observes
  /// a window, and must be sent the new size.
  bool set_window(std::uint64_t bytes, v1::ThrottleReason reason) {
    window_reason_ = reason;
    has_first_window_ = false;
    return options_.window_bytes != 0 && std::exchange(options_.window_bytes, bytes) != bytes;
  }

  /// Records that `reason` limits the session at this moment. A lasting limit must be reported
  /// several times per second. `node` names the node concerned, if any.
  void report_throttle(v1::ThrottleReason reason, TimePoint now, const std::string& node = {});
  void report_throttle(const v1::Throttle& throttle, TimePoint now);
  /// Returns the highest reason that was reported within the last second, or that applies now.
  v1::Throttle throttle(TimePoint now) const;
  /// Returns the reason that the ledger's own counters show at this moment.
  v1::ThrottleReason current_limit() const;

  /// Records that a publish is stalled (see StallCause). A lasting wait must be reported several
  /// times per second.
  void report_waiting(TimePoint now) { waiting_until_ = now + std::chrono::seconds(1); }
  bool is_waiting(TimePoint now) const { return now < waiting_until_; }
  /// Records that a publish waits at a point at which one with a confirm is rejected (see
  /// WhenStalled::kBlock). A lasting wait must be reported several times per second.
  void report_blocked(TimePoint now) {
    if (!is_blocked(now)) blocked_since_ = now;
    blocked_until_ = now + std::chrono::seconds(1);
  }
  bool is_blocked(TimePoint now) const { return now < blocked_until_; }
  /// Ends the wait and the block at once if nothing is unconfirmed. Otherwise the next publishes
  /// would count as waiting for another second, and MemoryGovernor would not slow them down.
  void end_wait_if_idle() {
    if (unconfirmed_ == 0) waiting_until_ = blocked_until_ = {};
  }
  /// Returns when the current block began. Requires is_blocked().
  TimePoint blocked_since() const { return blocked_since_; }

  /// Returns the memory used by the unconfirmed publishes and the operations behind them.
  std::uint64_t memory_bytes() const {
    return options_.credit_bytes + published_bytes_ - granted_bytes_ + charged_bytes_;
  }
  /// Returns the average memory that this session has used per byte of credit.
  std::uint64_t amplification() const { return 1 + total_overhead_ / (published_bytes_ + 1); }

  /// Marks the session as closed, so that its results and unsent publishes can be dropped.
  void close() { closed_ = true; }
  bool closed() const { return closed_; }

  /// Records that a Confirm frame is scheduled. Returns false if one already was.
  bool schedule_flush() { return !std::exchange(has_scheduled_flush_, true); }
  void on_flush() { has_scheduled_flush_ = false; }

  /// Returns the bytes that the session has published since the previous call, including
  /// kMessageCost for each message.
  std::uint64_t take_recent_bytes() { return std::exchange(recent_bytes_, 0); }
  /// Returns true if there are such bytes, or unconfirmed messages.
  bool is_publishing() const { return recent_bytes_ > 0 || unconfirmed_ > 0; }
  /// Returns when the session last published in bulk. See BulkWindow.
  TimePoint bulk_at() const { return bulk_at_; }
  void set_bulk_at(TimePoint time) { bulk_at_ = time; }
  /// Returns true once the session has sent a publish that could block it.
  bool may_block() const { return may_block_; }
  void on_blockable_publish() { may_block_ = true; }

  /// Returns true if any batch is unsent or awaits a node's reply. A client batch counts once for
  /// each shard that it goes to. Held batches do not count.
  bool has_pending_batches() const { return pending_batches_ > 0; }
  void add_pending_batch() { ++pending_batches_; }
  void remove_pending_batch() { SEGUE_CHECK(pending_batches_-- > 0); }
  /// Records a batch for `node`, before it becomes pending. See PipeliningDetector::on_publish().
  bool detect_pipelining(const Node* node, TimePoint now) {
    return pipelining_.on_publish(node, has_pending_batches(), now);
  }
  /// Returns true if any held batch for the shard waits in PublishQuota.
  bool has_batches_held_for_space(ShardId shard) const { return held_for_space_.contains(shard); }
  void add_batch_held_for_space(ShardId shard) { ++held_for_space_[shard]; }
  void remove_batch_held_for_space(ShardId shard) {
    SEGUE_CHECK(has_batches_held_for_space(shard));
    if (--held_for_space_[shard] == 0) held_for_space_.erase(shard);
  }

  /// Remembers the first rejection by each shard, for Options::resends_in_order.
  void keep_rejection(ShardId shard, const v1::Error& error) {
    lasting_rejections_.try_emplace(shard, error);
  }
  /// Returns the error that keep_rejection() has stored for `shard`, or null if there is none.
  const v1::Error* lasting_rejection(ShardId shard) const {
    const auto found = lasting_rejections_.find(shard);
    return found == lasting_rejections_.end() ? nullptr : &found->second;
  }

  /// Records why the head of the session's queue in PublishQueues waits.
  void set_queue_reason(v1::ThrottleReason reason) { queue_reason_ = reason; }
  /// While that queue waits for space, returns when it last made progress.
  std::optional<TimePoint> full_since() const { return full_since_; }
  void on_vhost_full(TimePoint now) { full_since_ = full_since_.value_or(now); }
  void on_queue_progress() { full_since_.reset(); }

 private:
  void refund(std::uint64_t first_seq, std::uint64_t last_seq, std::uint64_t cost);
  static void append(std::vector<NumberRange>& ranges, std::uint64_t first, std::uint64_t last);
  static void write(std::vector<NumberRange>& ranges,
                    google::protobuf::RepeatedPtrField<v1::Range>& to);

  Options options_;
  std::uint64_t next_seq_ = 1;
  std::uint64_t received_end_ = 0;
  std::uint64_t published_ = 0;
  std::uint64_t unconfirmed_ = 0;
  std::uint64_t published_bytes_ = 0;
  std::uint64_t granted_bytes_;
  std::uint64_t batch_bytes_ = 0;
  std::uint64_t charged_bytes_ = 0;
  std::uint64_t total_overhead_ = 0;  // since the session began
  bool closed_ = false;
  std::vector<NumberRange> confirmed_;
  std::vector<NumberRange> unroutable_;
  std::vector<v1::Rejected> rejected_;
  v1::Durability durability_ = v1::DURABILITY_UNSPECIFIED;
  v1::Throttle throttle_;
  TimePoint throttled_until_{};
  TimePoint waiting_until_{};
  TimePoint blocked_since_{};
  TimePoint blocked_until_{};
  std::uint64_t recent_bytes_ = 0;
  TimePoint bulk_at_{};
  std::size_t pending_batches_ = 0;
  std::map<ShardId, std::size_t> held_for_space_;
  PipeliningDetector pipelining_;
  std::map<ShardId, v1::Error> lasting_rejections_;
  std::optional<TimePoint> full_since_;
  v1::ThrottleReason window_reason_ = v1::THROTTLE_UNCONFIRMED_LIMIT;
  v1::ThrottleReason queue_reason_ = v1::THROTTLE_NONE;
  bool has_scheduled_flush_ = false;
  bool may_block_ = false;
  bool has_first_window_ = true;  // until set_window()
};

}  // namespace segue::router
