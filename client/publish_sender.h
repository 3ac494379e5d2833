#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "client/link_writer.h"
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

  /// Applies the new session's limits and marks all unsettled messages for resending.
  void begin_session(const v1::HelloOk& limits);
  /// Stops sending until the next session.
  void end_session();
  /// Raises the publish credit. `total_bytes` is cumulative over the session.
  void grant(std::uint64_t total_bytes);

  /// Sends as many messages as the credit and limits allow.
  void poll(TimePoint now, LinkWriter& writer);
  /// Returns when poll() must run again even if no event occurs.
  std::optional<TimePoint> deadline() const { return deadline_; }

  void on_confirm(const v1::Confirm& confirm);
  void on_return(const v1::Return& returned, const SharedBytes& body);

  /// Returns the lowest unsettled sequence number.
  std::uint64_t settled_below() const;

 private:
  using Run = PublishBatch::Run;

  void take_batches(TimePoint now);
  void hold_publishers(TimePoint now);
  /// Returns false if credit or the in-flight limit ran out before the batch was fully sent.
  bool send_batch(PublishBatch& batch, LinkWriter& writer);
  Run within_limits(const PublishBatch& batch, Run run) const;
  bool fits(const PublishBatch& batch, Run run) const;
  bool too_large(const PublishBatch& batch, std::uint32_t message) const;
  void reject_too_large(PublishBatch& batch, std::uint32_t message);
  /// Settles the sequence numbers [first, last], ignoring any that were never sent. Appends the
  /// newly settled ranges to `newly`.
  void settle_range(std::uint64_t first, std::uint64_t last, std::vector<SeqRange>& newly,
                    Settlement& settlement);
  void settle_in(PublishBatch& batch, SeqRange range, std::vector<SeqRange>& newly,
                 Settlement& settlement);

  PublishWindow& window_;
  bool in_session_ = false;
  std::map<std::uint64_t, std::unique_ptr<PublishBatch>> batches_;  // unsettled, by first seq
  std::uint64_t next_unseen_seq_;                                   // first seq still in window_
  std::uint64_t send_from_ = 0;     // batches before this seq are sent
  std::uint64_t sent_through_ = 0;  // highest seq ever sent
  std::uint64_t sent_before_ = 0;   // highest seq that was sent in an earlier session
  std::uint64_t granted_ = 0;       // cumulative credit in this session, in bytes
  std::uint64_t spent_ = 0;
  std::uint64_t outstanding_ = 0;  // messages sent in this session and not settled
  std::uint64_t max_outstanding_ = 0;
  std::uint64_t max_frame_bytes_ = 0;
  std::uint64_t max_message_bytes_ = 0;
  std::optional<TimePoint> open_since_;  // when the open batch was first held back
  std::optional<TimePoint> held_since_;  // when waking blocked publishers was first deferred
  std::optional<TimePoint> deadline_;
};

}  // namespace segue::client
