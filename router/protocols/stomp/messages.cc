#include "router/protocols/stomp/messages.h"

#include <algorithm>

#include "common/names/rabbitmq_names.h"
#include "router/base/url.h"
#include "router/protocols/stomp/destinations.h"
#include "router/rabbitmq/fields.h"
#include "router/rabbitmq/properties.h"

namespace segue::router::stomp {

namespace {

struct TextHeader {
  std::string_view name;
  const std::string& (v1::Properties::*get)() const;
  std::string* (v1::Properties::*edit)();
};

constexpr TextHeader kTextHeaders[] = {
    {"content-type", &v1::Properties::content_type, &v1::Properties::mutable_content_type},
    {"content-encoding", &v1::Properties::content_encoding,
     &v1::Properties::mutable_content_encoding},
    {"correlation-id", &v1::Properties::correlation_id, &v1::Properties::mutable_correlation_id},
    {"reply-to", &v1::Properties::reply_to, &v1::Properties::mutable_reply_to},
    {"expiration", &v1::Properties::expiration, &v1::Properties::mutable_expiration},
    {"amqp-message-id", &v1::Properties::message_id, &v1::Properties::mutable_message_id},
    {"type", &v1::Properties::type, &v1::Properties::mutable_type},
    {"user-id", &v1::Properties::user_id, &v1::Properties::mutable_user_id},
    {"app-id", &v1::Properties::app_id, &v1::Properties::mutable_app_id}};

// The remaining headers of a SEND that do not become application headers.
constexpr std::string_view kConvertedHeaders[] = {"destination", "persistent", "priority",
                                                  "timestamp"};
// An application header with one of these names would mislead the subscriber.
constexpr std::string_view kBrokerHeaders[] = {"destination", "subscription", "message-id",
                                               "ack",         "redelivered",  "content-length",
                                               "user-id",     "receipt",      kDeliveryCountHeader,
                                               kStreamOffset};

/// Returns true if a client could take `name` for one of kBrokerHeaders. Some clients ignore the
/// case of a name, or trim any Unicode white space around it.
bool imitates_broker_header(std::string_view name) {
  const auto is_visible = [](char character) { return character > ' ' && character <= '~'; };
  while (!name.empty() && !is_visible(name.front())) name.remove_prefix(1);
  while (!name.empty() && !is_visible(name.back())) name.remove_suffix(1);
  return std::ranges::count(kBrokerHeaders, lower_case(name)) > 0;
}

}  // namespace

Status read_properties(const Frame& send, v1::Properties& properties) {
  for (const auto& [name, value] : send.headers) {
    if (std::ranges::count(kConvertedHeaders, name) > 0) continue;
    const auto* const property = std::ranges::find(kTextHeaders, name, &TextHeader::name);
    const bool is_property = property != std::end(kTextHeaders);
    const bool is_text = is_utf8(value);
    if (is_property ? !is_text : !is_utf8(name))
      return Status(kBadValue, fmt::format("the header {} is not UTF-8", in_quotes(name)));
    // AMQP 0-9-1 consumers would receive the message without this header.
    if ((is_property ? value : name).size() > rabbitmq::kMaxShortString) {
      return Status(kBadValue, fmt::format("the {} of the header {} exceeds {} bytes",
                                           is_property ? "value" : "name", in_quotes(name),
                                           rabbitmq::kMaxShortString));
    }
    // The first of several headers with the same name wins.
    if (is_property) {
      if (send.find(name) == &value) *(properties.*property->edit)() = value;
    } else if (v1::FieldValue& field = (*properties.mutable_headers())[name];
               field.kind_case() == v1::FieldValue::KIND_NOT_SET) {
      *(is_text ? field.mutable_string_value() : field.mutable_bytes_value()) = value;
    }
  }
  SEGUE_ASSIGN_OR_RETURN(priority, send.number<std::uint8_t>("priority"));
  SEGUE_ASSIGN_OR_RETURN(seconds, send.number<std::uint64_t>("timestamp"));
  properties.set_priority(priority);
  // AMQP 1.0 consumers take a missing priority for 4, so a priority of 0 must stay visible.
  rabbitmq::add_exact_values(properties, {}, priority == 0 && send.find("priority") != nullptr);
  properties.set_timestamp_ms(rabbitmq::to_milliseconds(seconds));
  if (send.flag("persistent") == true) properties.set_delivery_mode(2);
  return {};
}

void append_properties(std::string& to, const v1::Properties& properties,
                       const FrameWriter& output) {
  for (const auto* header : rabbitmq::sorted_fields(properties.headers())) {
    const auto& [name, value] = *header;
    if (imitates_broker_header(name)) continue;
    if (value.has_string_value()) output.append_header(to, name, value.string_value());
    if (value.has_bytes_value()) output.append_header(to, name, value.bytes_value());
    if (value.has_int_value()) output.append_header(to, name, std::to_string(value.int_value()));
  }
  for (const TextHeader& header : kTextHeaders) {
    const std::string& value = (properties.*header.get)();
    if (value.empty()) continue;
    const bool is_address = header.name == "reply-to";
    output.append_header(to, header.name, is_address ? format_reply_to(value) : value);
  }
  if (const std::uint32_t mode = properties.delivery_mode(); mode != 0)
    output.append_header(to, "persistent", mode == 2 ? "true" : std::to_string(mode));
  if (rabbitmq::has_priority(properties))
    output.append_header(to, "priority", std::to_string(properties.priority()));
  if (const std::int64_t time_ms = properties.timestamp_ms(); time_ms != 0)
    output.append_header(to, "timestamp", std::to_string(rabbitmq::to_seconds(time_ms)));
}

}  // namespace segue::router::stomp
