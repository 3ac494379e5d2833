#include "cli/messages/ndjson.h"

#include <fmt/format.h>

#include <cstdint>
#include <nlohmann/json.hpp>

#include "cli/messages/field_values.h"
#include "common/base/utf8.h"
#include "common/crypto/base64.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "common/messages/expiry.h"
#include "segue/v1/types.pb.h"

namespace segue::cli {

namespace {

Status wrong_line(std::string message) {
  return Status(Code::kInvalidConfig, std::move(message));
}

struct TextProperty {
  std::string_view name;
  std::string client::Properties::* member;
};

constexpr TextProperty kTexts[] = {
    {"content_type", &client::Properties::content_type},
    {"content_encoding", &client::Properties::content_encoding},
    {"correlation_id", &client::Properties::correlation_id},
    {"reply_to", &client::Properties::reply_to},
    {"message_id", &client::Properties::message_id},
    {"type", &client::Properties::type},
    {"user_id", &client::Properties::user_id},
    {"app_id", &client::Properties::app_id},
    {"group_id", &client::Properties::group_id},
};

Status read_text(std::string& to, const std::string& name, const JsonValue& value) {
  const auto* text = as_string(value);
  if (text == nullptr) return wrong_line(fmt::format("\"{}\" must be a string", name));
  to = *text;
  return Status::ok();
}

Status read_base64(std::string& to, const std::string& name, const JsonValue& value) {
  SEGUE_RETURN_IF_ERROR(read_text(to, name, value));
  auto bytes = base64_decode(to);
  if (!bytes) return wrong_line(fmt::format("\"{}\" is not valid base64", name));
  to = *std::move(bytes);
  return Status::ok();
}

Status read_mqtt(std::string& to, const std::string& name, const JsonValue& value) {
  SEGUE_RETURN_IF_ERROR(read_base64(to, name, value));
  v1::MqttProperties mqtt;
  if (!mqtt.ParseFromString(to))
    return wrong_line(fmt::format("\"{}\" is malformed; copy it unchanged, or omit it", name));
  // The repetition of a retained message would reach no ordinary queue.
  mqtt.clear_repeats_since();
  to = mqtt.SerializeAsString();
  return Status::ok();
}

Result<std::int64_t> read_number(const std::string& name, const JsonValue& value, std::int64_t min,
                                 std::int64_t max) {
  const auto* number = as_integer(value);
  if (number == nullptr || *number < min || *number > max) {
    return wrong_line(fmt::format("\"{}\" must be an integer from {} to {}", name, min, max));
  }
  return *number;
}

Status read_property(client::Properties& to, const std::string& name, const JsonValue& value) {
  for (const TextProperty& text : kTexts) {
    if (text.name == name) return read_text(to.*text.member, name, value);
  }
  if (name == "headers") {
    Result<client::Table> headers = table_of(value);
    if (!headers) return wrong_line("\"headers\": " + headers.status().message());
    to.headers = std::move(*headers);
    return Status::ok();
  }
  if (name == "amqp_encoding") return read_base64(to.amqp_encoding, name, value);
  if (name == "amqp10_encoding") return read_base64(to.amqp10_encoding, name, value);
  if (name == "mqtt_encoding") return read_mqtt(to.mqtt_encoding.emplace(), name, value);
  // Each range is the one that the broker accepts, so that every stored message can be read.
  if (name == "delivery_mode" || name == "priority") {
    SEGUE_ASSIGN_OR_RETURN(number, read_number(name, value, 0, UINT32_MAX));
    (name == "priority" ? to.priority : to.delivery_mode) = static_cast<std::uint32_t>(number);
    return Status::ok();
  }
  if (name == "expiration_ms") {
    const Result<std::int64_t> number = read_number(name, value, 0, kMaxExpirationMs);
    if (number) to.expiration = std::chrono::milliseconds(*number);
    return number.status();
  }
  if (name == "timestamp_ms") {
    const Result<std::int64_t> number = read_number(name, value, INT64_MIN, INT64_MAX);
    if (number) to.timestamp = client::Timestamp(std::chrono::milliseconds(*number));
    return number.status();
  }
  if (name == "delay_ms") {
    const Result<std::int64_t> number = read_number(name, value, 0, kMaxExpirationMs);
    if (number) to.delay = std::chrono::milliseconds(*number);
    return number.status();
  }
  if (name == "deliver_at_ms") {
    const Result<std::int64_t> number = read_number(name, value, 1, kLatestDeliverAtMs);
    if (number) to.deliver_at = client::Timestamp(std::chrono::milliseconds(*number));
    return number.status();
  }
  std::string known;
  for (const TextProperty& text : kTexts) known += std::string(text.name) + ", ";
  return wrong_line(
      fmt::format("unknown property \"{}\"; expected one of {}headers, delivery_mode, priority, "
                  "expiration_ms, timestamp_ms, delay_ms, deliver_at_ms",
                  name, known));
}

Status read_properties(client::Properties& to, const JsonValue& value) {
  if (!value.is_object()) return wrong_line("\"properties\" must be an object");
  for (const auto& [name, member] : value.items()) {
    SEGUE_RETURN_IF_ERROR(read_property(to, name, member));
  }
  return Status::ok();
}

Status read_member(client::Message& to, const std::string& name, const JsonValue& value) {
  if (name == "payload") return read_text(to.body, name, value);
  if (name == "exchange") return read_text(to.header.exchange, name, value);
  if (name == "routing_key") return read_text(to.header.routing_key, name, value);
  if (name == "properties") return read_properties(to.header.properties, value);
  if (name == "mandatory") {
    const auto* truth = as_bool(value);
    if (truth == nullptr) return wrong_line("\"mandatory\" must be true or false");
    to.header.mandatory = *truth;
    return Status::ok();
  }
  for (const std::string_view ignored :
       {"queue", "redelivered", "delivery_count", "offset", "position", "due_ms", "state",
        "payload_bytes", "next_attempt_ms", "failure_reason"}) {
    if (name == ignored) return Status::ok();
  }
  return wrong_line(
      fmt::format("unknown member \"{}\"; expected one of payload, payload_encoding, exchange, "
                  "routing_key, mandatory, properties",
                  name));
}

// Selects whether the JSON output includes a message's delay properties. They are omitted for
// delivered messages, so that republishing the output does not delay the messages again.
enum class Delay : std::uint8_t { kShown, kOmitted };

void write_properties(JsonWriter& json, const client::Properties& properties, Delay delay) {
  json.begin_object();
  for (const TextProperty& text : kTexts) {
    if (!(properties.*text.member).empty()) json.field(text.name, properties.*text.member);
  }
  if (!properties.headers.empty()) {
    json.key("headers").raw(table_json(properties.headers));
  }
  if (properties.delivery_mode != 0) json.field("delivery_mode", properties.delivery_mode);
  if (properties.priority != 0) json.field("priority", properties.priority);
  if (properties.expiration) {
    json.field("expiration_ms", std::int64_t{properties.expiration->count()});
  }
  if (properties.timestamp) {
    json.field("timestamp_ms", std::int64_t{properties.timestamp->time_since_epoch().count()});
  }
  const bool shown = delay == Delay::kShown;
  if (shown && properties.delay.count() != 0) {
    json.field("delay_ms", std::int64_t{properties.delay.count()});
  }
  if (shown && properties.deliver_at) {
    json.field("deliver_at_ms", std::int64_t{properties.deliver_at->time_since_epoch().count()});
  }
  if (!properties.amqp_encoding.empty()) {
    json.field("amqp_encoding", base64_encode(properties.amqp_encoding));
  }
  if (properties.mqtt_encoding)
    json.field("mqtt_encoding", base64_encode(*properties.mqtt_encoding));
  if (!properties.amqp10_encoding.empty()) {
    json.field("amqp10_encoding", base64_encode(properties.amqp10_encoding));
  }
  json.end_object();
}

void write_body(JsonWriter& json, std::string_view body) {
  if (is_utf8(body)) {
    json.field("payload", body).field("payload_encoding", "string");
  } else {
    json.field("payload", base64_encode(body)).field("payload_encoding", "base64");
  }
}

}  // namespace

Result<client::Message> parse_message(std::string_view line,
                                      const client::MessageHeader& defaults) {
  SEGUE_ASSIGN_OR_RETURN(json, parse_json(line));
  if (!json.is_object()) return wrong_line("expected an object, got " + describe_type(json));
  if (find_member(json, "payload") == nullptr) return wrong_line("\"payload\" is required");
  client::Message message{defaults, {}};
  std::string encoding = "string";
  for (const auto& [name, value] : json.items()) {
    SEGUE_RETURN_IF_ERROR(name == "payload_encoding" ? read_text(encoding, name, value)
                                                     : read_member(message, name, value));
  }
  if (encoding == "string") return message;
  if (encoding != "base64") return wrong_line(R"("payload_encoding" must be "string" or "base64")");
  auto bytes = base64_decode(message.body);
  if (!bytes) return wrong_line("\"payload\" is not valid base64");
  message.body = *std::move(bytes);
  return message;
}

std::string message_line(const std::string& queue, const DeliveredMessage& message,
                         const client::Properties& properties) {
  JsonWriter json;
  json.begin_object().field("queue", queue);
  json.field("exchange", message.exchange).field("routing_key", message.routing_key);
  json.field("redelivered", message.redelivered);
  json.field("delivery_count", message.delivery_count);
  if (message.offset) json.field("offset", *message.offset);
  if (!(properties == client::Properties())) {
    json.key("properties");
    write_properties(json, properties, Delay::kOmitted);
  }
  write_body(json, message.body);
  json.end_object();
  return json.take() + "\n";
}

std::string browsed_line(const std::string& queue, const BrowsedMessage& message,
                         const client::Properties& properties) {
  JsonWriter json;
  json.begin_object().field("queue", queue).field("position", std::to_string(message.position));
  json.field("exchange", message.exchange).field("routing_key", message.routing_key);
  if (!(properties == client::Properties())) {
    json.key("properties");
    write_properties(json, properties, Delay::kShown);
  }
  if (message.due_ms) json.field("due_ms", *message.due_ms);
  if (!message.state.empty())
    json.field("state", message.state).field("delivery_count", message.delivery_count);
  if (message.next_attempt_ms != 0) json.field("next_attempt_ms", message.next_attempt_ms);
  if (!message.failure_reason.empty()) json.field("failure_reason", message.failure_reason);
  json.field("payload_bytes", message.body_bytes);
  if (message.body) write_body(json, *message.body);
  json.end_object();
  return json.take() + "\n";
}

std::string properties_text(const client::Properties& properties) {
  client::Properties readable = properties;
  readable.amqp_encoding.clear();
  readable.amqp10_encoding.clear();
  readable.mqtt_encoding.reset();
  JsonWriter json;
  write_properties(json, readable, Delay::kShown);
  return json.take();
}

}  // namespace segue::cli
