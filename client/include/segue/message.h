#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "segue/result.h"
#include "segue/value.h"

namespace segue::client {

/// The AMQP message properties, plus Segue's `delay`, `deliver_at` and `group_id`. Empty fields
/// take no space on the wire.
struct Properties {
  std::string content_type;
  std::string content_encoding;
  Table headers;
  /// 2 for persistent, 1 for transient, 0 if unset. Informational: the queue determines durability.
  std::uint32_t delivery_mode = 0;
  /// In a priority queue, higher values are delivered first.
  std::uint32_t priority = 0;
  std::string correlation_id;
  std::string reply_to;
  /// The message's time to live. It expires if it is not delivered within this time.
  std::optional<std::chrono::milliseconds> expiration;
  std::string message_id;
  std::optional<Timestamp> timestamp;
  std::string type;
  std::string user_id;
  std::string app_id;
  /// Postpones delivery by this duration, counted from arrival at the queue.
  std::chrono::milliseconds delay{0};
  /// Postpones delivery until this time on the clock of the queue's node. If `delay` is also set,
  /// the later time applies.
  std::optional<Timestamp> deliver_at;
  /// In a queue with message groups, each group is delivered to only one consumer at a time.
  std::string group_id;
  /// Opaque bytes that let AMQP consumers see the exact types of an AMQP publisher's properties.
  std::string amqp_encoding;
  /// Opaque bytes with the topic, QoS and other details of a message from an MQTT publisher.
  std::optional<std::string> mqtt_encoding;
  /// Opaque bytes that let AMQP 1.0 consumers see the message as its AMQP 1.0 publisher encoded it.
  std::string amqp10_encoding;

  bool operator==(const Properties&) const = default;
};

/// A message's routing information and properties. The exchange name and routing key are limited to
/// 255 bytes of UTF-8.
struct MessageHeader {
  /// An empty name selects the default exchange, which routes to the queue named by the routing
  /// key.
  std::string exchange;
  std::string routing_key;
  /// If true, a message that matches no queue is sent back through Publisher::on_return().
  bool mandatory = false;
  Properties properties;
  /// A message for the default exchange is rejected with NO_ROUTE if its queue does not exist. If
  /// this is true, or the queue is a reply address, the message is confirmed and discarded instead.
  bool may_be_unroutable = false;

  bool operator==(const MessageHeader&) const = default;
};

/// A header serialized once for use with many messages. Immutable, cheap to copy and thread-safe.
class PreparedHeader {
 public:
  /// Validates and serializes `header`. If it is invalid, status() and publish() return the error.
  explicit PreparedHeader(const MessageHeader& header);
  /// Returns a header that routes to `queue` through the default exchange.
  static PreparedHeader to_queue(std::string queue);

  const Status& status() const { return status_; }
  /// Returns the serialized header, or null if status() is an error.
  const std::shared_ptr<const std::string>& wire() const { return wire_; }

 private:
  std::shared_ptr<const std::string> wire_;
  Status status_;
};

/// A message to publish.
struct Message {
  MessageHeader header;
  std::string body;

  /// Returns a message that routes to `queue` through the default exchange.
  static Message to_queue(std::string queue, std::string body);
  static Message to_exchange(std::string exchange, std::string routing_key, std::string body);
};

}  // namespace segue::client
