#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "router/protocols/mqtt/publish/session_record.h"

namespace segue::router::mqtt {

/// Tracks the QoS 1 and QoS 2 messages that were sent to a client, until their exchanges are
/// complete. Assigns their packet ids, and enforces the client's Receive Maximum. Not thread-safe.
///
/// An exchange here is the sequence of packets for one message, and not an AMQP exchange.
///
/// A message of the session's queue derives its packet id from its position there. A redelivery
/// therefore has the original id, and finds the state of its QoS 2 exchange.
class InFlight {
 public:
  /// Identifies a delivery. A retained message has neither a consumer nor a position.
  struct Source {
    std::uint64_t consumer = 0;
    std::uint64_t tag = 0;
    std::optional<std::uint64_t> position = {};
  };

  InFlight(Context& context, SessionRecord& record) : context_(context), record_(record) {}

  /// Continues the exchanges of an earlier connection. Call right after writing the CONNACK.
  void restore(const v1::MqttSessionRecord& record);
  void describe(v1::MqttSessionRecord& record) const;

  enum class Repeat {
    kNo,
    kResend,   // the client may not have the message, which must be sent again with QoS 2
    kHandled,  // the exchange continues with this delivery, and nothing must be sent
  };
  /// Checks whether a delivery from the session's queue repeats the message of a QoS 2 exchange.
  Repeat find_repeat(const Source& source);
  /// Starts an exchange and sets its `packet_id`. Returns kRetryLater if the message must wait.
  Step start(const Source& source, std::uint8_t qos, std::uint16_t& packet_id);
  /// Handles a PUBACK, PUBREC or PUBCOMP.
  void on_ack(Type type, const Ack& ack);

  /// Sends the pending settlements of the connection.
  void flush_settlements();
  /// Returns true unless an acknowledgement is on its way to the disk.
  bool idle() const { return settling_ == 0; }

  /// Returns the number of retained messages that the client has not acknowledged or received.
  std::uint32_t retained_count() const { return retained_count_; }
  /// Returns true if the client accepts no further message with QoS 1 or 2.
  bool is_full() const;
  std::size_t size() const { return exchanges_.size(); }

 private:
  using Stored = v1::MqttSessionRecord::Outbound;
  struct Exchange {
    /// The tag is 0 while no current delivery belongs to the exchange.
    Source source;
    std::uint8_t qos = 2;
    Stored::State state = Stored::STATE_AWAITS_PUBREC;
    /// True while the client owes a reply on this connection.
    bool active = false;
  };
  using Exchanges = std::map<std::uint16_t, Exchange>;

  void activate(Exchange& exchange);
  void send_release(Exchanges::iterator exchange);
  /// Ends an exchange of an earlier connection whose message the queue has not redelivered. Unless
  /// the exchange is complete, its packet id stays in use until the client answers a PUBREL.
  void abandon(Exchanges::iterator exchange);
  void complete(Exchanges::iterator exchange, v1::Outcome outcome);
  void settle(Exchanges::iterator exchange, v1::Outcome outcome);
  /// Requires that the acknowledgement of the message at `position` is durable.
  void forget_complete_before(std::uint64_t position);

  Context& context_;
  SessionRecord& record_;
  Exchanges exchanges_;
  std::uint32_t active_count_ = 0;
  std::uint32_t retained_count_ = 0;
  std::uint16_t last_free_id_ = 0;
  /// The packet ids and tags of the completed QoS 2 exchanges in the next flush_settlements().
  std::vector<std::pair<std::uint16_t, std::uint64_t>> completed_;
  std::uint32_t settling_ = 0;
};

}  // namespace segue::router::mqtt
