#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/messages/message_batch.h"
#include "node/queues/messages/delivery_counts.h"
#include "node/queues/messages/lazy.h"
#include "node/queues/messages/requeue_kind.h"
#include "segue/v1/shard_handover.pb.h"
#include "segue/v1/shard_state.pb.h"

namespace segue::node {

/// Tracks which messages of a lane may have been delivered before, and how often.
///
/// Single deliveries are not logged. The log holds a delivery watermark instead: the highest
/// sequence that may be delivered. After a restart, every message up to the watermark is flagged as
/// redelivered. Logging each delivery would be expensive, and flagging every message would make the
/// flag useless. Reactor thread only.
class RedeliveryTracker {
 public:
  /// Returns the committed delivery watermark: the highest sequence that the queue may deliver.
  Sequence watermark() const { return watermark_; }
  void raise_watermark(Sequence watermark) { watermark_ = std::max(watermark_, watermark); }
  void limit_watermark(Sequence watermark) { watermark_ = std::min(watermark_, watermark); }
  /// Ends recovery. Flags every message that may have been delivered before the restart as
  /// redelivered.
  void finish_replay() { recovered_watermark_ = watermark_; }
  /// Returns the highest sequence that may have been delivered before the restart.
  Sequence recovered_watermark() const { return recovered_watermark_; }

  /// Counts one delivery that ended without an acknowledgement.
  void apply_requeue(NumberRange range, RequeueKind kind = RequeueKind::kFailure);
  /// Increments the messages' delivery counts while their requeue is still uncommitted in the WAL.
  /// end_proposed_requeue() undoes this temporary increment.
  void propose_requeue(NumberRange range, RequeueKind kind = RequeueKind::kFailure);
  void end_proposed_requeue(NumberRange range, RequeueKind kind = RequeueKind::kFailure);
  void forget_proposed() {
    if (counts_.allocated()) counts_.edit().proposed = {};
  }
  /// Flags the messages as redelivered, but leaves their delivery counts unchanged.
  void on_released(NumberRange range) { counts_.edit().released.add(range); }
  /// Notes that the next requeue of the messages is an OUTCOME_RETRY. This is not logged.
  void on_retried(NumberRange range) { counts_.edit().retried.increment(range); }
  /// Notes that the messages were unsettled when a client crashed. This is not logged.
  void on_suspected(NumberRange range) { counts_.edit().suspects.add(range); }
  bool is_suspect(Sequence sequence) const { return counts_->suspects.contains(sequence.value); }
  /// Notes that the message's latest crash was probably its own fault. This is not logged either.
  void on_accused(Sequence sequence) {
    counts_.edit().accused.add({sequence.value, sequence.value});
  }
  bool is_accused(Sequence sequence) const { return counts_->accused.contains(sequence.value); }
  void acquit(NumberRange range) { counts_.edit().accused.remove(range); }
  void erase(NumberRange range);

  bool any_redelivered(const MessageRun& run) const;
  bool redelivered(Sequence sequence) const;
  /// Returns how many deliveries of the message ended without an acknowledgement.
  std::uint32_t delivery_count(Sequence sequence) const;
  /// Returns how many of those do not count towards the default delivery limit.
  std::uint32_t exempt_count(Sequence sequence) const;
  /// Returns how many of those ended with a crash that another message may have caused.
  std::uint32_t shared_crash_count(Sequence sequence) const;
  /// Returns how many of those ended with OUTCOME_RETRY.
  std::uint32_t retry_count(Sequence sequence) const { return counts_->retried.of(sequence.value); }

  /// Returns the number of earlier attempts on which the message's retry backoff depends.
  std::uint32_t own_attempts(Sequence sequence) const {
    return delivery_count(sequence) - shared_crash_count(sequence);
  }

  /// Saves the state of the messages through `committed`.
  void save(v1::QueueState& state, Sequence committed) const;
  void restore(const v1::QueueState& state);
  /// Save and restore the redelivered flags that the log does not imply.
  void hand_over(v1::LaneHandover& saved) const;
  void resume(const v1::LaneHandover& saved);
  void clear_counts() { counts_ = {}; }
  void release_if_idle() { counts_.release_if_empty(); }
  bool has_memory() const { return counts_.allocated(); }

 private:
  struct Requeues {
    DeliveryCounts all;
    DeliveryCounts exempt;          // a part of `all`
    DeliveryCounts shared_crashes;  // another part of `all`

    void increment(NumberRange range, RequeueKind kind);
    void decrement(NumberRange range, RequeueKind kind);
  };
  struct Counts {
    Requeues applied;
    Requeues proposed;
    DeliveryCounts retried;
    RangeSet released;
    RangeSet suspects;
    RangeSet accused;  // a subset of `suspects`

    bool empty() const {
      return applied.all.empty() && proposed.all.empty() && retried.empty() && released.empty() &&
             suspects.empty();
    }
  };

  Sequence watermark_{0};
  // Messages up to this sequence number are flagged as redelivered, because they may have been
  // delivered before the node restarted.
  Sequence recovered_watermark_{0};
  Lazy<Counts> counts_;
};

}  // namespace segue::node
