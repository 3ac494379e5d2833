#include "client/wire/convert.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <charconv>
#include <climits>

#include "client/wire/header_writer.h"
#include "common/base/utf8.h"

namespace segue::client {

namespace {

// Protobuf allows 100 levels of nesting, and each nested table uses three of them.
constexpr int kMaxDepth = 24;

Properties from_wire(const v1::Properties& wire) {
  Properties properties;
  properties.content_type = wire.content_type();
  properties.content_encoding = wire.content_encoding();
  properties.headers = client::from_wire(wire.headers());
  properties.delivery_mode = wire.delivery_mode();
  properties.priority = wire.priority();
  properties.correlation_id = wire.correlation_id();
  properties.reply_to = wire.reply_to();
  const std::string& expiration = wire.expiration();
  std::int64_t ms = 0;
  const auto [end, failed] =
      std::from_chars(expiration.data(), expiration.data() + expiration.size(), ms);
  if (failed == std::errc() && end == expiration.data() + expiration.size()) {
    properties.expiration = std::chrono::milliseconds(ms);
  }
  properties.message_id = wire.message_id();
  if (wire.timestamp_ms() != 0) {
    properties.timestamp = Timestamp(std::chrono::milliseconds(wire.timestamp_ms()));
  }
  properties.type = wire.type();
  properties.user_id = wire.user_id();
  properties.app_id = wire.app_id();
  properties.delay = std::chrono::milliseconds(wire.delay_ms());
  if (wire.deliver_at_ms() != 0) {
    properties.deliver_at = Timestamp(std::chrono::milliseconds(wire.deliver_at_ms()));
  }
  properties.group_id = wire.group_id();
  properties.amqp_encoding = wire.amqp_encoding();
  properties.amqp10_encoding = wire.amqp10_encoding();
  if (wire.has_mqtt()) properties.mqtt_encoding = wire.mqtt().SerializeAsString();
  return properties;
}

Error invalid(std::string entity, std::string text) {
  return Error{ErrorCode::kInvalidArgument, std::move(entity), std::move(text)};
}

Status check_string(std::string_view field, const std::string& text) {
  return is_utf8(text) ? Status() : not_utf8_error(field);
}

Error too_deep() {
  return invalid(
      {}, fmt::format("tables are nested more than {} levels deep; flatten them", kMaxDepth));
}

Status check_table(const Table& table, int depth);

Status check_value(const std::string& name, const Value& value, int depth) {
  if (const auto* text = value.as<std::string>()) return check_string(name, *text);
  if (const auto* table = value.as<Table>()) return check_table(*table, depth + 1);
  if (const auto* array = value.as<Array>()) {
    if (depth > kMaxDepth) return too_deep();
    for (const Value& element : *array) {
      if (Status checked = check_value(name, element, depth + 1); !checked) return checked;
    }
  }
  return {};
}

Status check_table(const Table& table, int depth) {
  if (depth > kMaxDepth) return too_deep();
  for (const auto& [name, value] : table) {
    if (Status checked = check_string("table key", name); !checked) return checked;
    if (Status checked = check_value(name, value, depth); !checked) return checked;
  }
  return {};
}

}  // namespace

void to_wire(const Value& value, v1::FieldValue* wire) {
  // Parsing would reject text from a command line that is not UTF-8, which the CLI must still
  // print.
  if (const auto* text = value.as<std::string>()) return wire->set_string_value(*text);
  const std::string bytes = serialize_value(value);
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  input.SetRecursionLimit(INT_MAX);  // JSON input may be nested more deeply than protobuf's default
  const bool parsed = wire->ParseFromCodedStream(&input);
  SEGUE_CHECK(parsed);
}

Value from_wire(const v1::FieldValue& wire) {
  switch (wire.kind_case()) {
    case v1::FieldValue::kBoolValue:
      return wire.bool_value();
    case v1::FieldValue::kIntValue:
      return wire.int_value();
    case v1::FieldValue::kDoubleValue:
      return wire.double_value();
    case v1::FieldValue::kStringValue:
      return wire.string_value();
    case v1::FieldValue::kBytesValue:
      return Bytes{wire.bytes_value()};
    case v1::FieldValue::kTimestampMs:
      return Timestamp(std::chrono::milliseconds(wire.timestamp_ms()));
    case v1::FieldValue::kTableValue:
      return client::from_wire(wire.table_value().fields());
    case v1::FieldValue::kArrayValue: {
      Array array;
      for (const v1::FieldValue& element : wire.array_value().values()) {
        array.push_back(from_wire(element));
      }
      return array;
    }
    case v1::FieldValue::KIND_NOT_SET:
      break;
  }
  return {};
}

void to_wire(const Table& table, FieldMap* fields) {
  for (const auto& [name, value] : table) to_wire(value, &(*fields)[name]);
}

Table from_wire(const FieldMap& fields) {
  Table table;
  for (const auto& [name, value] : fields) table.emplace(name, from_wire(value));
  return table;
}

MessageHeader from_wire(const v1::MessageHeader& wire) {
  MessageHeader header;
  header.exchange = wire.exchange();
  header.routing_key = wire.routing_key();
  header.mandatory = wire.mandatory();
  if (wire.has_properties()) header.properties = from_wire(wire.properties());
  return header;
}

Error from_wire(const v1::Error& wire) {
  const bool usable = wire.code() > 0 && wire.code() <= 0xFFFF;
  const bool missing = wire.cause().reason() == v1::ErrorCause::NO_SUCH_OBJECT;
  return Error{usable ? static_cast<ErrorCode>(wire.code()) : ErrorCode::kInternalError,
               wire.entity(), wire.text(),
               missing ? ErrorReason::kNoSuchObject : ErrorReason::kOther};
}

Error from_status(const segue::Status& status) {
  // Codes from 700 are internal and have no public equivalent.
  const auto number = static_cast<std::uint16_t>(status.code());
  const ErrorCode code = status.code() == Code::kInvalidConfig ? ErrorCode::kInvalidArgument
                         : number >= 700                       ? ErrorCode::kInternalError
                                                               : static_cast<ErrorCode>(number);
  return Error{code, {}, status.message()};
}

Durability from_wire(v1::Durability wire) {
  switch (wire) {
    case v1::DURABILITY_SYNC:
      return Durability::kSync;
    case v1::DURABILITY_INTERVAL:
      return Durability::kInterval;
    case v1::DURABILITY_TRANSIENT:
      return Durability::kTransient;
    default:
      return Durability::kUnknown;
  }
}

QueueDescription from_wire(const v1::QueueDescription& wire) {
  QueueDescription queue;
  queue.name = wire.name();
  queue.shard = wire.shard();
  queue.node = wire.node();
  queue.durable = wire.durable();
  queue.exclusive = wire.exclusive();
  queue.auto_delete = wire.auto_delete();
  queue.arguments = from_wire(wire.arguments());
  queue.available = wire.available();
  queue.ready = wire.ready();
  queue.unacked = wire.unacked();
  queue.consumers = wire.consumers();
  queue.bytes = wire.bytes();
  queue.delayed = wire.delayed();
  queue.paused = wire.paused();
  if (const v1::StreamDescription& stream = wire.stream(); wire.has_stream())
    queue.stream = {stream.first_offset(), stream.next_offset()};
  return queue;
}

ExchangeDescription from_wire(const v1::ExchangeDescription& wire) {
  return {wire.name(),
          wire.type(),
          wire.durable(),
          wire.auto_delete(),
          wire.internal(),
          wire.bindings(),
          from_wire(wire.arguments())};
}

BindingDescription from_wire(const v1::BindingDescription& wire) {
  return {wire.exchange(),
          wire.queue(),
          wire.routing_key(),
          wire.number(),
          from_wire(wire.arguments()),
          wire.to_exchange()};
}

Status check_text(const google::protobuf::Message& message) {
  using google::protobuf::FieldDescriptor;
  const auto* reflection = message.GetReflection();
  std::vector<const FieldDescriptor*> fields;
  reflection->ListFields(message, &fields);
  for (const FieldDescriptor* field : fields) {
    Status checked;
    if (field->is_repeated()) continue;
    if (field->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE) {
      checked = check_text(reflection->GetMessage(message, field));
    } else if (field->type() == FieldDescriptor::TYPE_STRING) {
      checked = check_string(field->name(), reflection->GetString(message, field));
    }
    if (!checked) return checked;
  }
  return {};
}

Status check_table(const Table& table) {
  return check_table(table, 0);
}

Error not_utf8_error(std::string_view field) {
  return invalid(std::string(field),
                 fmt::format("'{}' is not valid UTF-8; use Bytes for binary data", field));
}

}  // namespace segue::client
