#include "router/protocols/amqp10/section_writer.h"

#include <algorithm>
#include <charconv>

#include "common/json/objects/object_json.h"
#include "common/names/mqtt_names.h"
#include "common/names/rabbitmq_names.h"
#include "router/protocols/amqp10/header_values.h"
#include "router/protocols/amqp10/section_reader.h"
#include "router/rabbitmq/addresses.h"
#include "router/rabbitmq/fields.h"
#include "router/rabbitmq/properties.h"

namespace segue::router::amqp10 {

namespace {

/// Returns a header, or a void value if it is missing.
const v1::FieldValue& header_named(const v1::Properties& properties, const std::string& name) {
  const auto found = properties.headers().find(name);
  return found == properties.headers().end() ? v1::FieldValue::default_instance() : found->second;
}

bool are_equal(const v1::FieldValue& one, const v1::FieldValue& other) {
  if (one.kind_case() != other.kind_case()) return false;
  if (one.has_string_value()) return one.string_value() == other.string_value();
  if (one.has_timestamp_ms()) return one.timestamp_ms() == other.timestamp_ms();
  std::string encoded[2];
  rabbitmq::append_value(encoded[0], one);
  rabbitmq::append_value(encoded[1], other);
  return encoded[0] == encoded[1];
}

/// Appends the UUID in an id such as "urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6". Returns false
/// for any other id.
bool encode_uuid(Encoder& to, std::string_view id) {
  if (!id.starts_with(kUuidPrefix) || id.size() != kUuidPrefix.size() + 36) return false;
  std::string uuid(1, '\x98');
  const char* digits = id.data() + kUuidPrefix.size();
  for (const std::size_t width : {4u, 2u, 2u, 2u, 6u}) {
    if (uuid.size() > 1 && *digits++ != '-') return false;
    const char* const end = digits + 2 * width;
    std::uint64_t group = 0;
    if (std::from_chars(digits, end, group, 16).ptr != end) return false;
    append_number(uuid, group, width);
    digits = end;
  }
  Reader reader(uuid);
  to.copy(Value::read(reader));
  return true;
}

/// Returns the bytes that must be sent as a binary correlation id, or null if there are none. They
/// are MQTT's Correlation Data, or the id that a native client has copied into a reply. `implied`
/// has the properties of the message's original sections.
const std::string* binary_correlation_id(const v1::Properties& properties,
                                         const v1::Properties& implied) {
  const bool is_mqtt = properties.has_mqtt();
  if (!properties.correlation_id().empty()) return is_mqtt ? &properties.correlation_id() : nullptr;
  if (properties.mqtt().has_correlation_data()) return &properties.mqtt().correlation_data();
  if (implied.headers().contains("x-correlation-id")) return nullptr;
  const v1::FieldValue& header = header_named(properties, "x-correlation-id");
  if (header.has_bytes_value()) return &header.bytes_value();
  return is_mqtt && header.has_string_value() ? &header.string_value() : nullptr;
}

}  // namespace

SectionWriter::SectionWriter(const v1::MessageHeader& header, const Sections& original,
                             const v1::Properties& implied)
    : header_(header), current_(header.properties()), original_(original), implied_(implied) {
  for (const auto& [name, value] : current_.headers()) {
    const auto found = implied.headers().find(name);
    if (found != implied.headers().end() && are_equal(value, found->second)) continue;
    // These headers become fields of the properties section.
    if (name == "x-correlation-id" && current_.has_mqtt() && current_.correlation_id().empty())
      continue;
    if (name == "x-reply-to-topic" && current_.mqtt().has_response_topic()) continue;
    if (name == "x-death" && !header.republished()) deaths_ = &value.array_value();
    changed_.push_back(name);
  }
  if (!changed_.empty()) table_ = rabbitmq::header_table(current_);
  for (const auto& [name, value] : implied.headers()) {
    if (!current_.headers().contains(name)) changed_.push_back(name);
  }
  std::ranges::sort(changed_);
}

bool SectionWriter::has_changed(std::string_view header) const {
  return std::ranges::binary_search(changed_, header);
}

template <typename EncodeKey>
void SectionWriter::encode_changed_headers(Encoder& to, const EncodeKey& encode_key) const {
  for (Reader reader(table_); !reader.at_end();) {
    const std::string_view name = reader.short_string();
    const char tag = reader.rest().front();
    if (!has_changed(name) || !encode_key(name, tag == 'A' || tag == 'F')) {
      rabbitmq::skip_value(reader);
    } else if (tag == 'T') {
      rabbitmq::skip_value(reader);  // which has lost the milliseconds
      to.field(header_named(current_, std::string(name)));
    } else {
      encode_amqp091_value(to, reader);
    }
  }
}

void SectionWriter::append_annotations(std::string& to, std::uint32_t delivery_count,
                                       bool has_offset) const {
  const bool has_new_type = current_.type() != implied_.type();
  const auto is_set_here = [&](std::string_view name) {
    return name == "x-exchange" || name == "x-routing-key" ||
           (has_offset && name == kStreamOffset) || (has_new_type && name == kTypeAnnotation) ||
           name == kDeathsAnnotation || name == "x-death" ||
           (delivery_count > 0 && name == kDeliveryCountHeader);
  };
  Encoder map(to);
  map.described(Descriptor::kMessageAnnotations).map([&] {
    for (Value::Elements entries = original_.annotations.elements(); !entries.at_end();) {
      const Value key = entries.next();
      const Value value = entries.next();
      const std::string_view name = key.bytes();
      const bool is_outdated = name.starts_with("x-") &&
                               (has_changed(name) || (name == kCcAnnotation && has_changed("CC")));
      if (!is_outdated && !is_set_here(name)) map.copy(key).copy(value);
    }
    const bool has_new_cc = has_changed("CC") && header_named(current_, "CC").has_array_value();
    encode_changed_headers(map, [&](std::string_view name, bool /*is_compound*/) {
      if (has_new_cc && name == kCcAnnotation) return false;
      if (has_new_cc && name == "CC") name = kCcAnnotation;
      if (!name.starts_with("x-") || is_set_here(name)) return false;
      map.symbol(name);
      return true;
    });
    if (has_new_type && !current_.type().empty())
      map.symbol(kTypeAnnotation).string(current_.type());
    if (is_dead_letter()) encode_deaths(map.symbol(kDeathsAnnotation), *deaths_);
    if (delivery_count > 0) map.symbol(kDeliveryCountHeader).signed_long(delivery_count);
    map.symbol("x-exchange").string(header_.exchange());
    map.symbol("x-routing-key").string(header_.routing_key());
    if (has_offset) map.symbol(kStreamOffset).fixed(0x81, 0, 8);
  });
}

void SectionWriter::append_properties(std::string& to, std::string_view mqtt_exchange) const {
  using Properties = v1::Properties;
  const auto differs = [this](const auto getter) {
    return (current_.*getter)() != (implied_.*getter)();
  };
  const std::string* const binary_id = binary_correlation_id(current_, implied_);
  const bool has_response_topic =
      current_.mqtt().has_response_topic() && current_.reply_to().empty();
  // MQTT has no timestamp. The router sets one when a message has an expiry interval.
  const bool has_new_time = differs(&Properties::timestamp_ms) && !current_.has_mqtt();
  const bool has_new_group = differs(&Properties::group_id) || differs(&Properties::app_id);
  if (binary_id == nullptr && !has_response_topic && !has_new_time && !has_new_group &&
      !differs(&Properties::message_id) && !differs(&Properties::user_id) &&
      !differs(&Properties::reply_to) && !differs(&Properties::correlation_id) &&
      !differs(&Properties::content_type) && !differs(&Properties::content_encoding)) {
    to += original_.properties.encoded();
    return;
  }

  const Composite original(original_.properties);
  Encoder list(to);
  // Copies a field unless its property has changed. Returns true if the caller must append it.
  const auto must_encode = [&](PropertyField field, const auto getter) {
    if (differs(getter) && !(current_.*getter)().empty()) return true;
    list.copy(differs(getter) ? Value() : original[field]);
    return false;
  };
  const auto encode_id = [&](PropertyField field, const auto getter) {
    const std::string& id = (current_.*getter)();
    if (must_encode(field, getter) && !encode_uuid(list, id)) list.string(id);
  };
  list.described(Descriptor::kProperties).list([&] {
    encode_id(kMessageIdField, &Properties::message_id);
    if (must_encode(kUserIdField, &Properties::user_id)) list.binary(current_.user_id());
    list.copy(original[kToField]).copy(original[kSubjectField]);
    if (has_response_topic) {
      list.string("/exchanges/" + percent_encode(mqtt_exchange) + "/" +
                  percent_encode(routing_key_of_topic(current_.mqtt().response_topic())));
    } else if (must_encode(kReplyToField, &Properties::reply_to)) {
      list.string(rabbitmq::queue_address(current_.reply_to()));
    }
    if (binary_id == nullptr) {
      encode_id(kCorrelationIdField, &Properties::correlation_id);
    } else if (!encode_uuid(list, *binary_id)) {
      list.binary(*binary_id);
    }
    if (must_encode(kContentTypeField, &Properties::content_type))
      list.symbol(current_.content_type());
    if (must_encode(kContentEncodingField, &Properties::content_encoding))
      list.symbol(current_.content_encoding());
    list.copy(original[kExpiryTimeField]);
    if (has_new_time && current_.timestamp_ms() != 0) {
      list.timestamp(current_.timestamp_ms());
    } else {
      list.copy(has_new_time ? Value() : original[kCreationTimeField]);
    }
    const auto group = current_.group_id().empty() ? &Properties::app_id : &Properties::group_id;
    if (must_encode(kGroupIdField, group)) list.string((current_.*group)());
    list.copy(original[kGroupSequenceField]).copy(original[kReplyToGroupIdField]);
  });
}

void SectionWriter::append_application_properties(std::string& to) const {
  // The broker edits only x- headers. That must not change the bare message, so their new values
  // become annotations.
  const auto is_outdated = [&](std::string_view name) {
    return !name.starts_with("x-") && has_changed(name);
  };
  if (std::ranges::none_of(changed_, is_outdated)) {
    to += original_.application_properties.encoded();
    return;
  }
  const std::size_t start = to.size();
  bool is_empty = true;
  Encoder map(to);
  map.described(Descriptor::kApplicationProperties).map([&] {
    const std::size_t entries_at = to.size();
    for (Value::Elements entries = original_.application_properties.elements();
         !entries.at_end();) {
      const Value key = entries.next();
      const Value value = entries.next();
      if (!is_outdated(key.bytes())) map.copy(key).copy(value);
    }
    // The specification allows only simple values here.
    encode_changed_headers(map, [&](std::string_view name, bool is_compound) {
      if (is_compound || name.starts_with("x-")) return false;
      map.string(name);
      return true;
    });
    is_empty = to.size() == entries_at;
  });
  if (is_empty) to.resize(start);
}

}  // namespace segue::router::amqp10
