#pragma once

// Converts between MQTT messages and v1::MessageHeader. The ordinary properties and headers are
// filled as RabbitMQ's MQTT plugin fills them, so that AMQP clients notice no difference.

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "router/protocols/mqtt/codec/packets.h"

namespace segue::router::mqtt {

/// Replaces the content of `header`, except its exchange. Requires that `publish.topic` is set.
/// `now_ms` starts the Message Expiry Interval.
void fill_header(const Publish& publish, std::int64_t now_ms, v1::MessageHeader& header);

/// Returns the header of a message that sets the value of `key` in an internal queue. If the
/// message has no body, it expires at once, which removes the key.
v1::MessageHeader internal_header(v1::MessageHeader header, const char* queue, std::string key,
                                  bool has_body);
/// Returns the header with which a published message is stored as its topic's retained message.
v1::MessageHeader retained_header(const v1::MessageHeader& header, std::string_view topic,
                                  bool has_body);
/// Returns the request that declares an internal queue.
v1::Request internal_declare(const std::string& queue);

/// The parts of a delivery that are the same for all subscribers.
struct Message {
  /// Always a valid topic, even if the routing key does not translate to one.
  std::string topic;
  std::string routing_key;  // the translation of `topic`
  bool from_mqtt = false;
  /// True if it was published to the MQTT exchange, whose topic permissions then apply to it.
  bool from_mqtt_exchange = false;
  bool is_dead_letter = false;
  std::uint8_t qos = 0;
  bool retain = false;
  std::string client_id;  // see v1::MqttProperties
  std::int64_t expires_ms = 0;
  std::uint64_t repeats_since = 0;  // see v1::MqttProperties
  /// In wire format. Excludes the Message Expiry Interval if `expires_ms` is set.
  std::string properties;
};

/// Converts the headers of deliveries, and reuses the result for consecutive equal headers. All
/// connections share one instance. Not thread-safe.
class DeliveryConverter {
 public:
  /// `exchange` is the one to which MQTT clients publish.
  explicit DeliveryConverter(std::string exchange) : exchange_(std::move(exchange)) {}

  /// Converts a serialized MessageHeader. The result is valid until the next call.
  const Message& convert(std::string_view serialized);

 private:
  std::string exchange_;
  std::string serialized_;
  v1::MessageHeader header_;
  Message message_;
};

}  // namespace segue::router::mqtt
