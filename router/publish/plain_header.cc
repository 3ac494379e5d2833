#include "router/publish/plain_header.h"

#include <cstdint>

#include "common/base/utf8.h"
#include "common/messages/expiry.h"
#include "common/messages/wire_scan.h"
#include "common/names/reply_queue.h"
#include "common/routing/exchange_router.h"
#include "router/publish/property_checks.h"
#include "segue/v1/types.pb.h"

namespace segue::router {

namespace {

constexpr std::uint64_t tag_of(int field, wire::Type type) {
  return static_cast<std::uint64_t>(field) << 3 | type;
}

/// Reads a tag or length. Protobuf rejects long encodings of these, so consumers would too.
bool read_short_varint(std::string_view& bytes, std::uint64_t* value) {
  const std::size_t before = bytes.size();
  return wire::read_varint(bytes, value) && before - bytes.size() <= 3;
}

/// Returns true if accept(tag, bytes, number) is true for every field of `message`.
template <typename Accept>
bool all_fields(std::string_view message, const Accept& accept) {
  while (!message.empty()) {
    std::uint64_t tag = 0;
    std::uint64_t number = 0;
    if (!read_short_varint(message, &tag)) return false;
    std::uint64_t size = (tag & 7) == wire::kFixed64 ? 8 : 0;
    if ((tag & 7) == wire::kVarint && !wire::read_varint(message, &number)) return false;
    if ((tag & 7) == wire::kLength && !read_short_varint(message, &size)) return false;
    if (size > message.size() || !accept(tag, message.substr(0, size), number)) return false;
    message.remove_prefix(size);
  }
  return true;
}

bool is_plain_value(std::uint64_t tag, std::string_view bytes, std::uint64_t /*number*/) {
  using Value = v1::FieldValue;
  switch (tag) {
    case tag_of(Value::kStringValueFieldNumber, wire::kLength):
      return is_utf8(bytes);
    case tag_of(Value::kBoolValueFieldNumber, wire::kVarint):
    case tag_of(Value::kIntValueFieldNumber, wire::kVarint):
    case tag_of(Value::kDoubleValueFieldNumber, wire::kFixed64):
    case tag_of(Value::kBytesValueFieldNumber, wire::kLength):
    case tag_of(Value::kTimestampMsFieldNumber, wire::kVarint):
      return true;
    default:
      return false;
  }
}

bool is_short_text(std::string_view bytes) {
  return bytes.size() <= kMaxPropertyBytes && is_utf8(bytes);
}

bool is_plain_entry(std::uint64_t tag, std::string_view bytes, std::uint64_t /*number*/) {
  if (tag == tag_of(wire::kMapValueField, wire::kLength)) return all_fields(bytes, is_plain_value);
  if (tag != tag_of(wire::kMapKeyField, wire::kLength) || !is_short_text(bytes)) return false;
  // The router applies a delay, and removes forged dead-letter history.
  return !bytes.starts_with("x-") ||
         (bytes != kDelayHeader && bytes.find("-death") == std::string_view::npos);
}

bool is_plain_text(std::uint64_t tag, std::string_view bytes, std::uint64_t /*number*/) {
  return (tag & 7) == wire::kLength && tag >> 3 != 0 && is_utf8(bytes);
}

/// The topic is not plain, because it affects the route.
bool is_plain_mqtt_field(std::uint64_t tag, std::string_view bytes, std::uint64_t /*number*/) {
  using Mqtt = v1::MqttProperties;
  switch (tag) {
    case tag_of(Mqtt::kClientIdFieldNumber, wire::kLength):
    case tag_of(Mqtt::kContentTypeFieldNumber, wire::kLength):
    case tag_of(Mqtt::kResponseTopicFieldNumber, wire::kLength):
      return is_utf8(bytes);
    case tag_of(Mqtt::kQosFieldNumber, wire::kVarint):
    case tag_of(Mqtt::kRetainFieldNumber, wire::kVarint):
    case tag_of(Mqtt::kPayloadIsTextFieldNumber, wire::kVarint):
    case tag_of(Mqtt::kExpiresMsFieldNumber, wire::kVarint):
    case tag_of(Mqtt::kCorrelationDataFieldNumber, wire::kLength):
      return true;
    case tag_of(Mqtt::kUserPropertiesFieldNumber, wire::kLength):
      return all_fields(bytes, is_plain_text);
    default:
      return false;
  }
}

bool is_plain_property(std::uint64_t tag, std::string_view bytes, std::uint64_t /*number*/) {
  using Properties = v1::Properties;
  switch (tag) {
    case tag_of(Properties::kContentTypeFieldNumber, wire::kLength):
    case tag_of(Properties::kContentEncodingFieldNumber, wire::kLength):
    case tag_of(Properties::kCorrelationIdFieldNumber, wire::kLength):
    case tag_of(Properties::kMessageIdFieldNumber, wire::kLength):
    case tag_of(Properties::kTypeFieldNumber, wire::kLength):
    case tag_of(Properties::kAppIdFieldNumber, wire::kLength):
    case tag_of(Properties::kGroupIdFieldNumber, wire::kLength):
      return is_short_text(bytes);
    case tag_of(Properties::kDeliveryModeFieldNumber, wire::kVarint):
    case tag_of(Properties::kPriorityFieldNumber, wire::kVarint):
    case tag_of(Properties::kTimestampMsFieldNumber, wire::kVarint):
    case tag_of(Properties::kAmqpEncodingFieldNumber, wire::kLength):
    case tag_of(Properties::kAmqp10EncodingFieldNumber, wire::kLength):
      return true;
    case tag_of(Properties::kHeadersFieldNumber, wire::kLength):
      return all_fields(bytes, is_plain_entry);
    case tag_of(Properties::kMqttFieldNumber, wire::kLength):
      return all_fields(bytes, is_plain_mqtt_field);
    case tag_of(Properties::kReplyToFieldNumber, wire::kLength):
      return is_short_text(bytes) && !is_reply_queue(bytes);
    case tag_of(Properties::kExpirationFieldNumber, wire::kLength):
      return parse_expiration(bytes) > 0;  // 0 can exempt the message from max_bytes
    default:
      return false;
  }
}

}  // namespace

std::optional<RoutingFields> scan_plain_header(std::string_view header) {
  using Header = v1::MessageHeader;
  RoutingFields routing;
  const auto accept = [&](std::uint64_t tag, std::string_view bytes, std::uint64_t number) {
    switch (tag) {
      case tag_of(Header::kExchangeFieldNumber, wire::kLength):
        routing.exchange = bytes;
        return is_utf8(bytes);
      case tag_of(Header::kRoutingKeyFieldNumber, wire::kLength):
        routing.routing_key = bytes;
        return is_utf8(bytes);
      case tag_of(Header::kMandatoryFieldNumber, wire::kVarint):
        routing.mandatory = number == 1;
        return number <= 1;
      case tag_of(Header::kPropertiesFieldNumber, wire::kLength):
        return all_fields(bytes, is_plain_property);
      default:
        return false;
    }
  };
  if (!all_fields(header, accept)) return std::nullopt;
  return routing;
}

}  // namespace segue::router
