#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/messages/message_batch.h"
#include "router/base/ids.h"
#include "router/wire/session_link.h"

namespace segue::router {

/// Combines the publishes of a connection's channels into batches, and sends them as the session's
/// credit allows. Maps the session's sequence numbers back to each channel's own numbers. Not
/// thread-safe.
class PublishBatches {
 public:
  /// Receives the outcome of a channel's publishes. `error` is null if they were confirmed.
  using OnOutcome = std::function<void(ChannelNumber, NumberRange numbers, const v1::Error* error)>;

  /// The references must outlive this object. `first_seq` is the first message's sequence number.
  PublishBatches(SessionCore& core, const LimitsConfig& limits, SessionLink& link,
                 std::uint64_t first_seq = 1)
      : core_(core), limits_(limits), link_(link), next_seq_(first_seq) {}

  /// Copies a message into the open batch. `header` is a serialized MessageHeader. The batch is
  /// synced before its delivery if any of its messages `needs_sync`. A large body gets a batch of
  /// its own, which shares the body's buffer if it can.
  void add(ChannelNumber channel, std::uint64_t number, std::string_view header, BodyView body,
           bool needs_sync, WhenStalled when_stalled = WhenStalled::kReject);
  /// Adds the retained copy of a message as `number`, and the message itself as the next number.
  /// The message is routed once its copy is stored. See PublishQueues.
  void add_retained(ChannelNumber channel, std::uint64_t number, std::string_view copy_header,
                    std::string_view header, BodyView body, bool needs_sync,
                    WhenStalled when_stalled);
  /// Closes the open batch, and sends the batches for which there is credit.
  void flush() {
    if (open_bytes_ > 0) close_batch();
    if (stalled()) send_waiting();
  }
  /// Pauses or resumes sending. During a pause, batches stay in this object, as they do while the
  /// session's publish window is full.
  void set_paused(bool paused) { paused_ = paused; }
  /// Keeps the shards from treating the sequence numbers from `seq` on as settled, so that those
  /// messages can be resent in another session even if they were rejected in this one.
  void keep_from(std::uint64_t seq) { kept_from_ = std::min(kept_from_, seq); }
  /// Forgets the publishes after flush(). Requires that the session has been dropped.
  void clear();
  /// Returns true if a batch waits for credit. The caller must then stop reading publishes.
  bool stalled() const { return !waiting_.empty(); }
  /// Returns true if every publish has had its outcome.
  bool empty() const { return runs_.empty() && open_bytes_ == 0; }
  /// Returns true if a publish before `seq` may not have had its outcome.
  bool has_unanswered_before(std::uint64_t seq) const {
    return !runs_.empty() && runs_.begin()->second.first_seq < seq;
  }
  /// Returns true if a publish that could block the session may not have had its outcome.
  bool may_block() const {
    return !runs_.empty() && runs_.begin()->second.first_seq <= last_blocking_seq_;
  }

  void on_confirm(const v1::Confirm& confirm, const OnOutcome& on_outcome);
  /// Returns a publish's number on its channel. Requires that it has not had its outcome yet.
  std::uint64_t number_of(std::uint64_t seq) const {
    const Run& run = runs_.lower_bound(seq)->second;
    return run.first_number + (seq - run.first_seq);
  }
  /// Requires that the publish has not had its outcome yet.
  ChannelNumber channel_of(std::uint64_t seq) const {
    return runs_.lower_bound(seq)->second.channel;
  }
  /// Returns true if a flushed publish is from `channel`. May return false once it has its outcome.
  bool belongs_to(ChannelNumber channel, std::uint64_t seq) const {
    const auto run = runs_.lower_bound(seq);
    return run != runs_.end() && run->second.first_seq <= seq && run->second.channel == channel;
  }
  /// Returns the memory of the batches that have not been sent.
  std::uint64_t memory_bytes() const { return waiting_bytes_ + open_bytes_; }

 private:
  /// Consecutive publishes of one channel within one batch.
  struct Run {
    ChannelNumber channel;
    std::uint64_t first_seq;
    std::uint64_t first_number;
    std::uint64_t unanswered;
  };
  struct Batch {
    v1::RawPublish publish;
    SharedBytes bodies;
    std::uint32_t count;
    PublishOptions options;
  };

  bool fits(std::uint64_t bytes) const;
  /// Serializes the publishes added since the last call as one batch, and queues it for sending.
  void close_batch();
  /// Sends the queued batches, as far as the session has credit.
  void send_waiting();
  void report(const v1::Range& seqs, const v1::Error* error, const OnOutcome& on_outcome);

  SessionCore& core_;
  const LimitsConfig& limits_;
  SessionLink& link_;
  std::uint64_t next_seq_;
  std::uint64_t kept_from_ = UINT64_MAX;
  bool paused_ = false;
  MessageBatchBuilder open_;
  std::string open_bodies_;
  SharedBytes open_large_body_;  // replaces open_bodies_
  std::uint64_t open_bytes_ = 0;
  bool open_needs_sync_ = false;
  WhenStalled open_when_stalled_ = WhenStalled::kReject;
  std::uint64_t last_blocking_seq_ = 0;  // of the messages with WhenStalled::kBlock
  std::vector<bool> open_copies_;        // marks the retained copies, and ends with the last one
  Run open_run_{};                       // not in runs_ yet; empty if `unanswered` is 0
  std::list<Batch> waiting_;
  std::uint64_t waiting_bytes_ = 0;
  std::map<std::uint64_t, Run> runs_;  // by their last sequence number
};

}  // namespace segue::router
