#include "router/api/message_json.h"

#include <array>

#include "common/base/utf8.h"
#include "common/crypto/base64.h"
#include "common/json/reader/json_members.h"
#include "router/api/call.h"
#include "router/publish/extra_keys.h"

namespace segue::router::api {

namespace {

/// The properties that are strings. The API uses their Protobuf names.
constexpr std::array kTextProperties = {
    "content_type", "content_encoding", "correlation_id", "reply_to", "expiration", "message_id",
    "type",         "user_id",          "app_id",         "group_id"};

const google::protobuf::FieldDescriptor* property_field(const char* name) {
  return v1::Properties::descriptor()->FindFieldByName(name);
}

void write_properties(JsonWriter& json, const v1::Properties& properties) {
  json.begin_object();
  for (const char* name : kTextProperties) {
    const std::string text =
        v1::Properties::GetReflection()->GetString(properties, property_field(name));
    if (!text.empty()) json.field(name, text);
  }
  if (properties.delivery_mode() != 0) json.field("delivery_mode", properties.delivery_mode());
  if (properties.priority() != 0) json.field("priority", properties.priority());
  if (properties.timestamp_ms() != 0) json.field("timestamp", properties.timestamp_ms() / 1000);
  if (properties.delay_ms() != 0) json.field("delay_ms", properties.delay_ms());
  if (!properties.headers().empty()) write_fields(json.key("headers"), properties.headers());
  json.end_object();
}

Status read_properties(const JsonValue* object, bool is_strict, v1::Properties& properties) {
  constexpr std::uint64_t kMaxSeconds = INT64_MAX / 1000;
  // Tools write empty properties as [].
  if (object == nullptr || (object->empty() && !object->is_string())) return {};
  Members members(*object, "properties");
  if (is_strict) {
    members.only({"content_type", "content_encoding", "correlation_id", "reply_to", "expiration",
                  "message_id", "type", "user_id", "app_id", "group_id", "delivery_mode",
                  "priority", "timestamp", "delay_ms", "headers"});
  }
  for (const char* name : kTextProperties) {
    v1::Properties::GetReflection()->SetString(&properties, property_field(name),
                                               members.text(name, ""));
  }
  const std::uint64_t mode = members.limit("delivery_mode").value_or(0);
  const std::uint64_t priority = members.limit("priority").value_or(0);
  const std::uint64_t seconds = members.limit("timestamp").value_or(0);
  if (mode > 2 || priority > 255 || seconds > kMaxSeconds) {
    return bad_request(
        "properties: delivery_mode must be 1 or 2, priority at most 255, and "
        "timestamp a Unix time in seconds");
  }
  properties.set_delivery_mode(static_cast<std::uint32_t>(mode));
  properties.set_priority(static_cast<std::uint32_t>(priority));
  properties.set_timestamp_ms(static_cast<std::int64_t>(seconds * 1000));
  properties.set_delay_ms(static_cast<std::int64_t>(members.limit("delay_ms").value_or(0)));
  *properties.mutable_headers() = members.fields("headers");
  return members.status();
}

}  // namespace

void write_message(JsonWriter& json, const v1::MessageHeader& header, std::string_view body,
                   const PayloadFormat& format) {
  json.field("exchange", header.exchange()).field("routing_key", header.routing_key());
  write_properties(json.key("properties"), header.properties());
  json.field("payload_bytes", std::uint64_t{body.size()});
  const std::size_t size = std::min<std::uint64_t>(body.size(), format.max_bytes);
  if (format.always_base64 || !is_utf8(body)) {
    json.field("payload", base64_encode(body.substr(0, size))).field("payload_encoding", "base64");
    return;
  }
  json.field("payload", utf8_prefix(body, size)).field("payload_encoding", "string");
}

std::size_t message_json_bytes(const v1::MessageHeader& header, std::string_view body,
                               const PayloadFormat& format) {
  const std::size_t others = 512 + kLongestEscape * header.ByteSizeLong();
  const std::string_view shown = body.substr(0, format.max_bytes);
  if (format.always_base64 || !is_utf8(body)) return others + shown.size() / 3 * 4;
  std::size_t bytes = 0;
  for (std::string_view rest = shown; !rest.empty();) {
    const Utf8Character next = next_utf8(rest);
    bytes += !is_printable(next.code_point)      ? kLongestEscape
             : rest[0] == '"' || rest[0] == '\\' ? 2
                                                 : next.size;
    rest.remove_prefix(next.size);
  }
  return others + bytes;
}

Result<Message> read_message(const JsonValue& body, bool is_strict) {
  Members members(body, "body");
  Message message;
  message.header.set_routing_key(members.text("routing_key"));
  message.body = members.text("payload");
  const std::string encoding = members.text("payload_encoding", "string");
  SEGUE_RETURN_IF_ERROR(members.status());
  SEGUE_RETURN_IF_ERROR(read_properties(find_member(body, "properties"), is_strict,
                                        *message.header.mutable_properties()));
  SEGUE_RETURN_IF_ERROR(read_extra_keys(message.header));
  message.header.mutable_properties()->mutable_headers()->erase("BCC");
  if (encoding == "string") return message;
  if (encoding != "base64") return bad_request("payload_encoding must be 'string' or 'base64'");
  std::erase_if(message.body, [](char letter) { return letter == '\n' || letter == '\r'; });
  auto decoded = base64_decode(message.body);
  if (!decoded) return bad_request("the payload is not valid base64");
  message.body = *std::move(decoded);
  return message;
}

}  // namespace segue::router::api
