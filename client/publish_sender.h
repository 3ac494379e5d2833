#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "client/link/link_writer.h"
#include "client/publish_window.h"
#include "common/base/clock.h"

namespace segue::client {

/// Sends publish batches, up to the number of bytes that the router has granted (the credit). Keeps
/// them until they are settled (confirmed or rejected). After a reconnect, resends unsettled
/// messages before any new ones. Used only on the I/O thread.
class PublishSender {
 public:
  explicit PublishSender(PublishWindow& window, std::uint64_t first_seq)
      : window_(window), next_unseen_seq_(first_seq) {}

  /// Applies the new session's limits and marks all unconfirmed messages for resending.
  void begin_session(const v1::HelloOk& limits);
  /// Stops sending until the next session.
  void end_session();
  /// Raises the publish credit to `total_bytes`, the total number of bytes that the router allows
  /// the client to send since the session began.
  void grant(std::uint64_t total_bytes);
  /// Applies the router's limit on the credit in use (Credit.window_bytes). Ignores 0.
  void limit_in_flight(std::uint64_t bytes) {
    if (bytes != 0) max_in_flight_ = bytes;
  }

  /// Sends as many messages as the credit and limits allow.
  void poll(TimePoint now, LinkWriter& writer);
  /// Makes poll() take no further batch once it has taken the messages below `seq`, so that the
  /// confirms can catch up. A new session ends that, and so does a call with UINT64_MAX.
  void stop_at(std::uint64_t seq) { stop_at_ = seq; }
  /// Returns true if the messages below that limit are all confirmed or rejected.
  bool has_stopped() const { return batches_.empty() && next_unseen_seq_ >= stop_at_; }
  /// Returns the time by which poll() must be called again, or nullopt if no timer is pending.
  std::optional<TimePoint> deadline() const { return deadline_; }

  void on_confirm(const v1::Confirm& confirm);
  void on_return(const v1::Return& returned, const SharedBytes& body);

  /// Returns the lowest sequence number that is neither confirmed nor rejected.
  std::uint64_t settled_below() const;

 private:
  using Run = PublishBatch::Run;

  void take_batches(TimePoint now);
  /// Wakes the blocked publishers once they have had room for kMaxBatchDelay.
  void wake_publishers_when_due(TimePoint now);
  /// Sends the batch's unsent messages. Returns false if a send fails or the router's flow-control
  /// limits are reached first.
  bool send_batch(PublishBatch& batch, LinkWriter& writer);
  Run within_limits(const PublishBatch& batch, Run run) const;
  bool fits(const PublishBatch& batch, Run run) const;
  bool too_large(const PublishBatch& batch, std::uint32_t message) const;
  void reject_too_large(PublishBatch& batch, std::uint32_t message);
  /// Marks the sequence numbers [first, last] as confirmed or rejected, ignoring any that were
  /// never sent. Appends the ranges that were not already marked to `newly`.
  void settle_range(std::uint64_t first, std::uint64_t last, std::vector<SeqRange>& newly,
                    Settlement& settlement);
  /// Rejects the unroutable messages in `seqs` whose queue must exist, and records the others.
  void settle_unroutable(SeqRange seqs, Settlement& settlement);
  void settle_in(PublishBatch& batch, SeqRange range, std::vector<SeqRange>& newly,
                 Settlement& settlement);

  PublishWindow& window_;
  bool in_session_ = false;
  // The batches that have unconfirmed messages, keyed by their first sequence number.
  std::map<std::uint64_t, std::unique_ptr<PublishBatch>> batches_;
  std::uint64_t next_unseen_seq_;  // first sequence number of the next batch to arrive from window_
  std::uint64_t send_from_ = 0;    // the send loop skips batches below this sequence number
  std::uint64_t sent_through_ = 0;  // highest sequence number ever sent
  std::uint64_t sent_before_ = 0;   // highest sequence number sent before the last reconnect
  std::uint64_t granted_ = 0;       // total publish credit granted in this session, in bytes
  std::uint64_t spent_ = 0;
  std::uint64_t stop_at_ = UINT64_MAX;
  std::uint64_t initial_credit_ = 0;
  std::uint64_t max_in_flight_ = 0;
  std::uint64_t outstanding_ = 0;  // messages sent in this session and still unconfirmed
  std::uint64_t max_outstanding_ = 0;
  std::uint64_t max_frame_bytes_ = 0;
  std::uint64_t max_message_bytes_ = 0;
  // When the partly filled batch began waiting for more messages.
  std::optional<TimePoint> open_since_;
  // Blocked publish() calls are not woken as soon as there is room, because waiting yields larger
  // batches. This is the time at which that wait began.
  std::optional<TimePoint> wake_deferred_since_;
  std::optional<TimePoint> deadline_;
};

}  // namespace segue::client
