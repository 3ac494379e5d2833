#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/messages/expiry.h"
#include "common/messages/message_batch.h"
#include "node/queues/messages/lazy.h"

namespace segue::v1 {
class QueueState;
}

namespace segue::node {

/// Decides which messages have expired in a lane: the sub-queue for one priority, or for delayed
/// messages. Times are Unix milliseconds.
///
/// A message with a TTL of 0 gets one chance at immediate delivery: it does not count as expired
/// until end_zero_ttl_grace() is called. Reactor thread only.
class ExpiryState {
 public:
  /// `delay_lane` is true for the sub-queue of delayed messages. They never expire there, because
  /// their TTL starts when they become due.
  explicit ExpiryState(bool delay_lane) : delay_lane_(delay_lane) {}

  bool in_delay_lane() const { return delay_lane_; }
  const ExpiryRule& rule() const { return *rule_; }
  /// Sets the queue TTL of the messages from `first` on, which must be new. Earlier messages keep
  /// theirs. Pass kNoExpiration for no TTL.
  void set_ttl(Sequence first, std::int64_t ttl_ms);
  /// Sets the queue TTL of all messages, unless it is known from the log or the checkpoint.
  void set_initial_ttl(std::int64_t ttl_ms) {
    if (!std::exchange(knows_ttl_, true) && ttl_ms >= 0) rule_.edit().ttl_ms = ttl_ms;
  }
  /// Makes all messages expire at the age `max_age_ms`, whatever their own TTL, as those of a
  /// stream do. No TTL is ever logged for a stream, so every replica stores its arrival times.
  void set_max_age(std::int64_t max_age_ms) {
    rule_.edit() = {.ttl_ms = max_age_ms, .ignores_own_ttl = true};
  }
  bool knows_ttl() const { return knows_ttl_; }
  /// Returns true if set_ttl() with this TTL would change nothing.
  bool has_ttl(std::int64_t ttl_ms) const { return knows_ttl_ && rule_->ttl_ms == ttl_ms; }
  /// Writes the TTLs to a checkpoint, and reads them back.
  void save(v1::QueueState& state) const;
  void restore(const v1::QueueState& state);

  void on_enqueued(const MessageBatch& batch) {
    has_message_ttl_ = has_message_ttl_ || batch.can_expire();
  }
  /// Records whether the queue may contain messages with a per-message TTL.
  void set_has_message_ttl(bool value) { has_message_ttl_ = value; }
  bool has_message_ttl() const { return has_message_ttl_; }

  /// Returns false if none of the queue's messages can expire.
  bool may_expire() const {
    return !delay_lane_ && (rule_->ttl_ms >= 0 || !rule_->earlier.empty() || has_message_ttl_);
  }
  /// Returns false if no message of `run` can expire.
  bool applies_to(const MessageRun& run) const {
    return rule_->shortest_ttl(run.first, run.last()) >= 0 || run.batch->can_expire();
  }
  bool has_expired(Sequence sequence, std::int64_t arrived_ms, std::int64_t message_ttl_ms,
                   std::int64_t now_ms) const {
    const std::int64_t ttl_ms =
        shorter_ttl(rule_->ttl_of(sequence), rule_->effective(message_ttl_ms));
    return expiry_time(arrived_ms, ttl_ms) <= now_ms && (sequence < grace_from_ || ttl_ms != 0);
  }
  /// Returns when the first message of `run` expires, or kNever.
  std::int64_t due_ms(const MessageRun& run) const {
    return rule_->due(run.first, run.arrived_ms, run.batch->expiration(run.begin));
  }
  /// Shortens `run` so that either all or none of its messages have expired. Returns true if all
  /// have.
  bool trim_at_boundary(MessageRun& run, std::int64_t now_ms) const;
  std::vector<MessageRun> without_expired(const std::vector<MessageRun>& runs,
                                          std::int64_t now_ms) const;

  /// Allows messages with a TTL of 0 to expire. Applies to sequence numbers below `end`. Call after
  /// trying once to deliver those messages.
  void end_zero_ttl_grace(Sequence end) { grace_from_ = end; }
  /// Gives the messages from `first` on another chance, because no client has seen their delivery.
  void renew_zero_ttl_grace(Sequence first) { grace_from_ = std::min(grace_from_, first); }

  /// Schedules `range` for another expiry scan. Requeued messages need one, because an earlier scan
  /// could not remove them while they were unacknowledged.
  void schedule_rescan(NumberRange range);
  /// Returns the range of messages that need another expiry scan, and clears it. Returns {0, 0} if
  /// there are none.
  NumberRange take_rescan_range() { return std::exchange(rescan_, {}); }

 private:
  Lazy<ExpiryRule> rule_;  // allocated once the queue has had a TTL
  Sequence grace_from_{1};
  NumberRange rescan_;
  const bool delay_lane_;
  bool has_message_ttl_ = false;
  bool knows_ttl_ = false;
};

}  // namespace segue::node
