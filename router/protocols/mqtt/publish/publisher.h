#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>

#include "router/protocols/mqtt/publish/session_record.h"
#include "router/protocols/mqtt/session/subscription_table.h"

namespace segue::router::mqtt {

/// The highest topic alias that a client may use.
inline constexpr std::uint16_t kMaxInboundAlias = 64;

/// Publishes a client's messages, and acknowledges them in the order in which they arrived. Not
/// thread-safe.
///
/// The session's record stores the producer id and sequence number of a QoS 2 message before it is
/// published. If the client resends it on another connection, it is published under that identity
/// again, and the shards that already have it discard it.
///
/// A publish that is refused for lack of space must not end the connection, because its client may
/// be the one that can free space. If the client cannot be told, that publish and the later ones
/// stay unacknowledged. The connection closes once there is space, so that the client resends them.
class Publisher {
 public:
  Publisher(Context& context, SessionRecord& record, const SubscriptionTable& subscriptions)
      : context_(context), record_(record), subscriptions_(subscriptions) {}

  void restore(const v1::MqttSessionRecord& record);
  void describe(v1::MqttSessionRecord& record) const;

  /// Returns kRetryLater if the packet must be passed again after the pending request.
  Step publish(Publish& packet);
  /// Handles a PUBREL.
  void release(std::uint16_t packet_id);
  void on_confirm(const v1::Confirm& confirm);
  /// Writes the acknowledgements that are due.
  void poll();
  TimePoint next_timer() const { return shortage_ ? check_space_at_ : TimePoint::max(); }

  /// Returns false while no further packet may be read.
  bool ready() const { return resend_ == nullptr && replies_.size() < UINT16_MAX; }
  bool is_resending() const { return resend_ != nullptr; }
  std::uint64_t memory_bytes() const;

 private:
  /// A PUBACK, PUBREC or PUBCOMP that has not been written.
  struct Reply {
    Type type;
    std::uint16_t packet_id;
    /// The sequence numbers of the retained copy and the message. Both are 0 if none is awaited.
    /// After a resend, only the last may be set, to that of the repetition.
    NumberRange seqs = {0, 0};
    Outcome outcome = {};
    /// True if it answers a repeated PUBLISH, and so shares the outcome of an earlier reply.
    bool is_repeat = false;
  };
  /// A QoS 2 message that awaits its PUBREL.
  using Unreleased = v1::MqttSessionRecord::Inbound;

  Violation resolve_alias(Publish& packet);
  /// Sets `refusal` if the message in Services::header is refused. Returns kRetryLater after
  /// requesting the queue for retained messages.
  Step check(const Publish& packet, const Session& session, Outcome& refusal);
  /// Records a new QoS 2 message, which must be sent next.
  void add_unreleased(const Publish& packet, const std::string& producer);
  void resend(const Publish& packet, const Unreleased& original);
  void finish_resend();
  void on_error(NumberRange seqs, const v1::Error& error);
  void write(Reply& reply);
  void leave_unacknowledged(const Reply& reply);
  /// Closes the connection if the shortage has ended, and otherwise shows it as blocked.
  void check_space();

  Context& context_;
  SessionRecord& record_;
  const SubscriptionTable& subscriptions_;
  MessageSender sender_{context_.services, context_.client, context_.batches};
  std::list<Reply> replies_;
  /// These contain the sequence numbers of messages in `replies_`.
  RangeSet unanswered_;
  RangeSet unroutable_;
  std::map<std::uint64_t, std::shared_ptr<const Outcome>> errors_;
  /// The unanswered QoS 0 messages that were counted as dropped when their copies were refused.
  RangeSet counted_;
  /// True after an error that the client cannot be told. A later PUBACK or PUBREC would be out of
  /// order.
  bool stopped_ = false;
  /// The unreported error, if it is a lack of space.
  std::unique_ptr<Outcome> shortage_;
  TimePoint check_space_at_;
  std::map<std::uint16_t, Unreleased> unreleased_;
  std::unique_ptr<DetachedPublisher> resend_;  // for the last reply
  std::map<std::uint16_t, std::string> topic_aliases_;
  std::unique_ptr<Outcome> declare_error_;
};

}  // namespace segue::router::mqtt
