#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "cli/shovel/broker_url.h"
#include "common/base/status.h"

struct amqp_connection_state_t_;

namespace segue::cli {

/// The header in which a quorum queue counts a message's earlier deliveries.
inline constexpr std::string_view kDeliveryCountHeader = "x-delivery-count";
/// The header that holds AmqpTarget::origin.
inline constexpr std::string_view kOriginHeader = "x-segue-origin";

/// A message as an AMQP broker has delivered or returned it.
struct AmqpMessage {
  std::string exchange;
  std::string routing_key;
  bool redelivered = false;
  std::string properties;  // in their wire encoding
  std::string body;
  /// True if the body was not kept in memory, so that the message cannot be published.
  bool lacks_body = false;

  /// Returns the memory that the message takes.
  std::size_t bytes() const { return sizeof(*this) + properties.size() + body.size(); }
  /// Returns an integer header, such as x-stream-offset.
  std::optional<std::int64_t> number(std::string_view header) const;
  bool has_header(std::string_view header) const;
  /// Returns the AmqpTarget::origin with which the message was published, or "".
  std::string origin() const;
};

/// Where AmqpLink::publish() sends a message.
struct AmqpTarget {
  /// The part of a message's route that the consumers at the destination see.
  enum class Keeps {
    kNothing,
    /// `exchange` is the default exchange, and `routing_key` names a queue. A shovel publishes
    /// through one of its PrivateExchanges instead, if it can.
    kRoutingKey,
    /// The exchange and the routing key. `routing_key` names a queue in Segue, and `exchange` is
    /// ignored.
    kRoute,
  };

  /// Unset values are taken from the message.
  std::optional<std::string> exchange;
  std::optional<std::string> routing_key;
  Keeps keeps = Keeps::kNothing;
  /// If not empty, a header marks the message as a copy from the broker of this name.
  std::string origin = {};
  /// If false, the destination drops a message for which it has no queue, instead of returning it.
  bool mandatory = true;

  /// Return the exchange and the routing key with which AmqpLink::publish() sends `message`.
  std::string_view exchange_for(const AmqpMessage& message) const;
  std::string_view key_for(const AmqpMessage& message) const;
};

/// One AMQP 0-9-1 connection, through rabbitmq-c. Methods are sent without waiting for their
/// replies, which next_event() returns. Sending blocks while the broker does not read. After the
/// first error, every call does nothing, and status() returns that error. Not thread-safe.
class AmqpLink {
 public:
  using Channel = std::uint16_t;
  /// Deliveries with a larger body are reported without it.
  static constexpr std::uint64_t kMaxBodyBytes = 128 << 20;

  struct Event {
    enum class Type {
      kOpened,
      kConfirming,  // the reply to select_confirms()
      kCounted,     // `number` is the number of ready messages
      kBound,       // the last reply to bind_fanout()
      kDelivered,   // `number` is the delivery tag; also the reply to get()
      kEmpty,       // the other reply to get()
      kCancelled,   // by cancel() or by the broker
      kConfirmed,   // `number` is the publish's number, counting from 1
      kRejected,
      kReturned,
      kClosed,      // the broker has closed the channel for the `reason`; `number` is the code
      kUnreadable,  // a delivery on the channel cannot be decoded, which ends the connection
    };
    Type type;
    Channel channel = 0;
    std::uint64_t number = 0;
    bool multiple = false;  // a confirm or rejection also covers all lower numbers
    AmqpMessage message = {};
    std::string reason = {};
    std::uint32_t consumers = 0;  // for kCounted
  };

  /// Connects and logs in, which can block for about 30 seconds. Operators see the connection under
  /// `name`. Returns ACCESS_REFUSED if the broker refuses the login, and otherwise IO_ERROR.
  ///
  /// If the link `publishes`, it uses heartbeats, and next_event() must be called every few
  /// seconds. Otherwise TCP detects a dead peer, and the caller may block on another link for any
  /// time.
  static Result<std::unique_ptr<AmqpLink>> open(const BrokerUrl& url, const std::string& name,
                                                bool publishes);
  ~AmqpLink();
  AmqpLink(const AmqpLink&) = delete;
  AmqpLink& operator=(const AmqpLink&) = delete;

  /// The code is kInternalError if the broker has reported a fault that no method has caused.
  const Status& status() const { return status_; }
  /// Returns the socket. Wait for it only after next_event() has returned nullopt.
  int descriptor() const;
  /// Returns the next event that has arrived completely. Does not block.
  std::optional<Event> next_event();

  void open_channel(Channel channel);
  void select_confirms(Channel channel);
  void count(Channel channel, const std::string& queue);
  /// Declares `queue` as durable, not auto-delete and expiring at once. An existing queue differs
  /// from that, so the broker closes the channel and names the first difference.
  void probe(Channel channel, const std::string& queue);
  /// Declares a durable fanout exchange, and binds `queue` to it. The broker closes the channel
  /// unless the user may also publish to the exchange.
  void bind_fanout(Channel channel, const std::string& exchange, const std::string& queue);
  /// Starts a consumer. `offset` is the start in a stream. With `stores_position`, Segue continues
  /// where the previous consumer with this tag has stopped.
  void consume(Channel channel, const std::string& queue, const std::string& tag,
               std::uint16_t prefetch, std::optional<std::int64_t> offset, bool stores_position);
  void cancel(Channel channel, const std::string& tag);
  void get(Channel channel, const std::string& queue);
  void ack(Channel channel, std::uint64_t tag, bool multiple);
  /// Returns all of the channel's unacknowledged messages to their queue.
  void requeue_all(Channel channel);
  /// Publishes a message. Keeps the properties, except for the x-delivery-count of a
  /// redelivery, and a CC header that the default exchange would route by. Returns false,
  /// and sends nothing, if the properties are malformed or do not fit in a frame.
  bool publish(Channel channel, const AmqpMessage& message, const AmqpTarget& target);
  /// Closes the connection in order, which waits for the broker for a few seconds.
  void close();

 private:
  struct Partial {
    Event event;
    std::uint64_t body_size = 0;
  };

  AmqpLink();
  Status connect(const BrokerUrl& url);
  Status log_in(const BrokerUrl& url, const std::string& name, bool heartbeats);
  void check(int result);
  void send(Channel channel, std::uint32_t method, void* fields);
  /// Adds the header of a message. Returns false if there is no room for its body.
  bool on_header(Partial& partial, std::string_view properties, std::uint64_t body_size);
  std::optional<Event> on_method(Channel channel, std::uint32_t method, const void* fields);

  amqp_connection_state_t_* const connection_;
  Status status_;
  Channel last_channel_ = 0;            // of the last frame
  std::map<Channel, Partial> partial_;  // the messages whose content is incomplete
};

}  // namespace segue::cli
