#include "router/protocols/mqtt/codec/messages.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "common/base/utf8.h"
#include "common/messages/expiry.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/names/rabbitmq_names.h"
#include "router/rabbitmq/addresses.h"
#include "router/rabbitmq/properties.h"

namespace segue::router::mqtt {

namespace {

constexpr char kResponseTopicHeader[] = "x-reply-to-topic";
// Stores Correlation Data that is not a valid correlation id.
constexpr char kCorrelationHeader[] = "x-correlation-id";
// The longest property or header name in AMQP 0-9-1.
constexpr std::size_t kMaxShortStringBytes = 255;

bool fits_short_string(std::string_view text) {
  return !text.empty() && text.size() <= kMaxShortStringBytes && is_valid_string(text);
}

/// Returns a header's value as text, or nullopt for bytes, a table or an array.
std::optional<std::string> header_text(const v1::FieldValue& value) {
  if (value.has_bool_value()) return value.bool_value() ? "true" : "false";
  if (value.has_int_value()) return std::to_string(value.int_value());
  if (value.has_double_value()) return fmt::to_string(value.double_value());
  if (value.has_timestamp_ms()) return std::to_string(value.timestamp_ms() / 1000);
  if (value.has_bytes_value() || value.has_table_value() || value.has_array_value()) return {};
  return value.string_value();
}

/// Stores the user properties as headers, and also as a list if the headers lose anything.
void fill_user_properties(const PropertyList& list, v1::Properties& properties) {
  bool exact = true;
  std::string_view previous;
  for (const PropertyList::Entry& entry : list.entries) {
    if (entry.id != PropertyId::kUserProperty) continue;
    const bool has_header = fits_short_string(entry.name) && entry.name != kCorrelationHeader &&
                            !is_broker_header(entry.name);
    // Headers are delivered in the order of their names.
    exact = exact && has_header && entry.name != kResponseTopicHeader && entry.name > previous;
    previous = entry.name;
    const std::string name(entry.name);
    if (has_header && !properties.headers().contains(name))
      (*properties.mutable_headers())[name].set_string_value(std::string(entry.text));
  }
  if (exact) return;
  for (const PropertyList::Entry& entry : list.entries) {
    if (entry.id != PropertyId::kUserProperty) continue;
    v1::MqttProperties::UserProperty& added = *properties.mutable_mqtt()->add_user_properties();
    added.set_name(std::string(entry.name));
    added.set_value(std::string(entry.text));
  }
}

void fill_property(const PropertyList::Entry& entry, std::int64_t now_ms,
                   v1::Properties& properties) {
  v1::MqttProperties& exact = *properties.mutable_mqtt();
  const std::string text(entry.id == PropertyId::kUserProperty ? "" : entry.text);
  if (entry.id == PropertyId::kPayloadFormat) {
    exact.set_payload_is_text(entry.number != 0);
  } else if (entry.id == PropertyId::kMessageExpiry) {
    const std::int64_t interval_ms = std::int64_t{entry.number} * 1000;
    properties.set_expiration(std::to_string(std::min(interval_ms, kMaxExpirationMs)));
    properties.set_timestamp_ms(now_ms / 1000 * 1000);
    exact.set_expires_ms(now_ms + interval_ms);
  } else if (entry.id == PropertyId::kContentType && fits_short_string(text)) {
    properties.set_content_type(text);
  } else if (entry.id == PropertyId::kContentType) {
    exact.set_content_type(text);
  } else if (entry.id == PropertyId::kCorrelationData && text.empty()) {
    exact.set_correlation_data(text);
  } else if (entry.id == PropertyId::kCorrelationData && fits_short_string(text)) {
    properties.set_correlation_id(text);
  } else if (entry.id == PropertyId::kCorrelationData) {
    v1::FieldValue& header = (*properties.mutable_headers())[kCorrelationHeader];
    if (is_utf8(text)) {
      header.set_string_value(text);
    } else {
      header.set_bytes_value(text);
    }
  } else if (entry.id == PropertyId::kResponseTopic) {
    (*properties.mutable_headers())[kResponseTopicHeader].set_string_value(
        routing_key_of_topic(text));
    exact.set_response_topic(text);
  }
}

void append_user_properties(const v1::Properties& properties, std::string& to) {
  const auto append = [&to](std::string_view name, std::string_view value) {
    if (is_valid_string(name) && is_valid_string(value)) append_user_property(to, name, value);
  };
  for (const auto& property : properties.mqtt().user_properties())
    append(property.name(), property.value());
  if (!properties.mqtt().user_properties().empty()) return;
  std::map<std::string_view, std::string> sorted;
  for (const auto& [name, value] : properties.headers()) {
    const bool is_property = name == kResponseTopicHeader ||
                             (name == kCorrelationHeader && properties.correlation_id().empty());
    if (auto text = header_text(value); text && !is_property) sorted[name] = *std::move(text);
  }
  for (const auto& [name, value] : sorted) append(name, value);
}

/// Returns null if the message has no Correlation Data.
const std::string* correlation_data_of(const v1::Properties& properties) {
  if (properties.mqtt().has_correlation_data()) return &properties.mqtt().correlation_data();
  if (!properties.correlation_id().empty()) return &properties.correlation_id();
  const auto header = properties.headers().find(kCorrelationHeader);
  if (header == properties.headers().end()) return nullptr;
  const v1::FieldValue& value = header->second;
  return value.has_bytes_value() ? &value.bytes_value() : &value.string_value();
}

void append_properties(const v1::Properties& properties, std::string& to) {
  const v1::MqttProperties& exact = properties.mqtt();
  if (exact.has_payload_is_text())
    append_property(to, PropertyId::kPayloadFormat, exact.payload_is_text() ? 1u : 0u);
  const std::optional<std::int64_t> ttl_ms = parse_expiration(properties.expiration());
  if (ttl_ms && exact.expires_ms() == 0)
    append_property(to, PropertyId::kMessageExpiry, static_cast<std::uint32_t>(*ttl_ms / 1000));

  const std::string& type =
      exact.has_content_type() ? exact.content_type() : properties.content_type();
  if ((exact.has_content_type() || !type.empty()) && is_valid_string(type))
    append_property(to, PropertyId::kContentType, type);

  std::string response_topic = exact.response_topic();
  const auto reply_key = properties.headers().find(kResponseTopicHeader);
  if (response_topic.empty() && !properties.has_mqtt() && reply_key != properties.headers().end())
    response_topic = topic_of_key(reply_key->second.string_value());
  if (is_valid_topic(response_topic) && is_valid_string(response_topic))
    append_property(to, PropertyId::kResponseTopic, response_topic);

  const std::string* const data = correlation_data_of(properties);
  if (data != nullptr && data->size() <= UINT16_MAX)
    append_property(to, PropertyId::kCorrelationData, *data);
  append_user_properties(properties, to);
}

/// Replaces the properties that RabbitMQ converts differently for a message from AMQP 1.0.
void adapt_amqp10_properties(std::string_view exchange, v1::Properties& properties) {
  if (properties.delivery_mode() != 2) properties.set_delivery_mode(1);  // which gives QoS 0
  if (properties.type() == rabbitmq::kEncodedBodyType)
    properties.set_content_type("message/vnd.rabbitmq.amqp");
  if (!properties.reply_to().starts_with('/')) return;
  const Result<rabbitmq::Address> address = rabbitmq::parse_address(properties.reply_to());
  if (address && address->exchange == exchange && !address->routing_key.empty())
    (*properties.mutable_headers())[kResponseTopicHeader].set_string_value(address->routing_key);
}

}  // namespace

void fill_header(const Publish& publish, std::int64_t now_ms, v1::MessageHeader& header) {
  header.set_routing_key(routing_key_of_topic(std::string(publish.topic)));
  v1::Properties& properties = *header.mutable_properties();
  properties.Clear();
  properties.set_delivery_mode(publish.qos > 0 ? 2 : 1);
  v1::MqttProperties& exact = *properties.mutable_mqtt();
  exact.set_qos(publish.qos);
  exact.set_retain(publish.retain);
  if (publish.topic.find('.') != std::string_view::npos)
    exact.set_topic(std::string(publish.topic));
  fill_user_properties(publish.properties, properties);
  for (const PropertyList::Entry& entry : publish.properties.entries)
    fill_property(entry, now_ms, properties);
}

v1::MessageHeader internal_header(v1::MessageHeader header, const char* queue, std::string key,
                                  bool has_body) {
  header.set_direct_queue(queue);
  header.set_routing_key(std::move(key));
  if (!has_body) header.mutable_properties()->set_expiration("0");
  return header;
}

v1::MessageHeader retained_header(const v1::MessageHeader& header, std::string_view topic,
                                  bool has_body) {
  return internal_header(header, kMqttRetainedQueue, level_key_of_topic(std::string(topic)),
                         has_body);
}

v1::Request internal_declare(const std::string& queue) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(queue);  // the catalog sets its arguments
  return request;
}

const Message& DeliveryConverter::convert(std::string_view serialized) {
  if (serialized == serialized_ && !message_.topic.empty()) return message_;
  serialized_ = serialized;
  // The publisher's router has checked that the header can be parsed.
  if (!header_.ParseFromString(serialized_)) header_.Clear();
  if (!header_.properties().amqp10_encoding().empty())
    adapt_amqp10_properties(exchange_, *header_.mutable_properties());
  const v1::Properties& properties = header_.properties();
  const v1::MqttProperties& exact = properties.mqtt();
  message_.topic = topic_of_message(header_.routing_key(), exact.topic());
  message_.routing_key = routing_key_of_topic(message_.topic);
  message_.from_mqtt = properties.has_mqtt();
  message_.from_mqtt_exchange = header_.exchange() == exchange_;
  message_.is_dead_letter =
      !properties.headers().empty() && properties.headers().contains("x-death");
  // Unlike in RabbitMQ, a missing delivery mode gives QoS 1, because native clients set none.
  const std::uint32_t amqp_qos = properties.delivery_mode() == 1 ? 0 : 1;
  message_.qos =
      static_cast<std::uint8_t>(message_.from_mqtt ? std::min(exact.qos(), 2u) : amqp_qos);
  message_.retain = exact.retain();
  message_.client_id = exact.client_id();
  message_.repeats_since = exact.repeats_since();
  // Dead-lettering removes the expiration, and a dead letter must not expire a second time.
  message_.expires_ms = properties.expiration().empty() ? 0 : exact.expires_ms();
  message_.properties.clear();
  append_properties(properties, message_.properties);
  return message_;
}

}  // namespace segue::router::mqtt
