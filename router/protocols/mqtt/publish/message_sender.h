#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// Adds MQTT messages to a session's batches, each retained one together with its copy for the
/// retained messages. Not thread-safe.
///
/// If a copy is stored late, its message has gone ahead of it (see PublishQueues). A subscription
/// may have read the previous value meanwhile, so the message is then repeated for it. The copy's
/// outcome waits for that repetition, which could otherwise follow the topic's next value.
class MessageSender {
 public:
  /// `batches` must start at `first_seq`, and get no other messages. The references must outlive
  /// this object.
  MessageSender(Services& services, const Client& client, PublishBatches& batches,
                std::uint64_t first_seq = 1)
      : services_(services), client_(client), batches_(batches), next_seq_(first_seq) {}
  ~MessageSender();
  MessageSender(const MessageSender&) = delete;
  MessageSender& operator=(const MessageSender&) = delete;

  std::uint64_t next_seq() const { return next_seq_; }
  /// Returns the sequence numbers of the copy, if there is one, and of the message. A message that
  /// needs no sync has QoS 0, and is held if it cannot be stored.
  NumberRange send(const v1::MessageHeader& header, std::string_view topic, BodyView body,
                   bool needs_sync);
  /// Repeats a retained message that was first published at the cluster time `since`. Its outcome
  /// is reported as that of the sequence number `report_as`.
  void repeat(v1::MessageHeader header, BodyView body, std::uint64_t since, std::uint64_t report_as,
              WhenStalled when_stalled = WhenStalled::kReject);
  /// Keeps late copies from causing repetitions.
  void suppress_repeats() { repeats_ = false; }

  /// Receives the outcome of sequence numbers that send() has returned. `error` is null if they
  /// were confirmed.
  using OnOutcome = std::function<void(NumberRange seqs, const v1::Error* error)>;
  void on_confirm(const v1::Confirm& confirm, const OnOutcome& on_outcome);
  /// Returns true for the sequence number of a copy, until its outcome has been reported.
  bool is_copy(std::uint64_t seq) const { return copies_.contains(seq); }
  std::uint64_t memory_bytes() const { return bytes_; }

 private:
  /// The message of a copy that awaits its outcome.
  struct Copy {
    std::string key;     // in Services::newest_copies
    std::string header;  // a serialized MessageHeader
    SharedBytes body;
    TimePoint sent_at;
    std::uint64_t cluster_time;
    WhenStalled when_stalled;

    std::uint64_t memory_bytes() const;
  };
  using Copies = std::map<std::uint64_t, Copy>;  // by sequence number

  /// Forgets the copies among `seqs`. If they `are_stored`, returns those whose messages
  /// must be repeated.
  Copies end_copies(NumberRange seqs, bool are_stored);

  /// Removes the copy from Services::newest_copies, and returns true if it was there.
  bool take_if_newest(const Copy& copy);

  Services& services_;
  const Client& client_;
  PublishBatches& batches_;
  std::uint64_t next_seq_;
  Copies copies_;
  std::uint64_t bytes_ = 0;
  bool repeats_ = true;
};

}  // namespace segue::router::mqtt
