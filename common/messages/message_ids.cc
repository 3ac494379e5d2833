#include "common/messages/message_ids.h"

#include <cstdint>

#include "common/messages/wire_scan.h"
#include "segue/v1/types.pb.h"

namespace segue {

namespace {

// Field numbers in MessageHeader, Properties and FieldValue.
constexpr std::uint64_t kExchangeField = 1;
constexpr std::uint64_t kRoutingKeyField = 2;
constexpr std::uint64_t kMessagePropertiesField = 4;
constexpr std::uint64_t kHeadersField = 3;
constexpr std::uint64_t kCorrelationIdField = 6;
constexpr std::uint64_t kMessageIdField = 9;
constexpr std::uint64_t kGroupIdField = 16;
constexpr std::uint64_t kIntegerValue = 2;
constexpr std::uint64_t kTextValue = 4;
constexpr std::uint64_t kBytesValue = 5;

std::string_view id_in(std::string_view value) {
  std::string_view id;
  const auto read_text = [&](std::uint64_t number, std::string_view bytes) {
    if (number == kTextValue || number == kBytesValue) id = bytes;
  };
  for_each_field(value, read_text, [&](std::uint64_t number, std::uint64_t /*integer*/) {
    if (number == kIntegerValue) id = value;
  });
  return id;
}

/// Calls `visit` for each occurrence of a length-delimited field of Properties. Returns false if
/// the header is malformed.
template <typename Visit>
bool each_property(std::string_view header, std::uint64_t wanted, const Visit& visit) {
  return for_each_field(header, [&](std::uint64_t number, std::string_view bytes) {
    if (number != kMessagePropertiesField) return;
    for_each_field(bytes, [&](std::uint64_t field, std::string_view value) {
      if (field == wanted) visit(value);
    });
  });
}

/// Calls visit(name, encoded FieldValue) for each application header. Returns like each_property().
template <typename Visit>
bool each_entry(std::string_view header, const Visit& visit) {
  return each_property(header, kHeadersField, [&](std::string_view entry) {
    std::string_view key;
    std::string_view value;
    for_each_field(entry, [&](std::uint64_t number, std::string_view bytes) {
      if (number == wire::kMapKeyField) key = bytes;
      if (number == wire::kMapValueField) value = bytes;
    });
    visit(key, value);
  });
}

std::string_view find_property(std::string_view header, std::uint64_t field) {
  std::string_view found;
  const bool valid = each_property(header, field, [&](std::string_view value) { found = value; });
  return valid ? found : std::string_view();
}

std::string_view find_header_field(std::string_view header, std::uint64_t field) {
  std::string_view found;
  const bool valid = for_each_field(header, [&](std::uint64_t number, std::string_view bytes) {
    if (number == field) found = bytes;
  });
  return valid ? found : std::string_view();
}

void skip_bytes(std::uint64_t /*number*/, std::string_view /*bytes*/) {}

bool has_flag(std::string_view header, std::uint64_t field) {
  bool is_set = false;
  for_each_field(header, skip_bytes, [&](std::uint64_t number, std::uint64_t value) {
    if (number == field) is_set = value != 0;
  });
  return is_set;
}

}  // namespace

// If a field is encoded more than once, the functions below use the last value, as a protobuf
// parser would.

std::string_view find_exchange(std::string_view header) {
  return find_header_field(header, kExchangeField);
}

std::string_view find_routing_key(std::string_view header) {
  return find_header_field(header, kRoutingKeyField);
}

std::string_view find_message_id(std::string_view header) {
  return find_property(header, kMessageIdField);
}

std::string_view find_correlation_id(std::string_view header) {
  return find_property(header, kCorrelationIdField);
}

std::string_view find_group_id(std::string_view header) {
  return find_property(header, kGroupIdField);
}

std::string_view find_mqtt_topic(std::string_view header) {
  return find_header_field(find_property(header, v1::Properties::kMqttFieldNumber),
                           v1::MqttProperties::kTopicFieldNumber);
}

std::string_view find_header(std::string_view header, std::string_view name) {
  std::string_view found;
  const bool valid = each_entry(header, [&](std::string_view key, std::string_view value) {
    if (key == name) found = id_in(value);
  });
  return valid ? found : std::string_view();
}

void each_header(std::string_view header,
                 const std::function<void(std::string_view, std::string_view)>& visit) {
  each_entry(header,
             [&](std::string_view key, std::string_view value) { visit(key, id_in(value)); });
}

bool is_mqtt_qos0(std::string_view header) {
  bool is_qos0 = false;
  each_property(header, v1::Properties::kMqttFieldNumber, [&](std::string_view mqtt) {
    is_qos0 = true;
    for_each_field(
        mqtt, [](std::uint64_t /*field*/, std::string_view /*bytes*/) {},
        [&](std::uint64_t field, std::uint64_t value) {
          if (field == v1::MqttProperties::kQosFieldNumber) is_qos0 = value == 0;
        });
  });
  return is_qos0;
}

std::string header_text(std::string_view value) {
  // An encoded integer starts with a control character, unlike any ordinary text.
  v1::FieldValue integer;
  const bool is_integer = value.starts_with(static_cast<char>(kIntegerValue << 3)) &&
                          integer.ParseFromArray(value.data(), static_cast<int>(value.size()));
  return is_integer ? std::to_string(integer.int_value()) : std::string(value);
}

bool is_moved(std::string_view header) {
  return has_flag(header, v1::MessageHeader::kIsMovedFieldNumber);
}

std::string_view find_deduplication_id(std::string_view header) {
  if (has_flag(header, v1::MessageHeader::kRepublishedFieldNumber)) return {};
  return find_header(header, kDeduplicationHeader);
}

}  // namespace segue
