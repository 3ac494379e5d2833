#include "cli/messages/message_filter.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "cli/messages/field_values.h"
#include "cli/terminal/table_output.h"
#include "client/wire/convert.h"
#include "common/names/mqtt_topics.h"
#include "segue/v1/types.pb.h"

namespace segue::cli {

namespace {

constexpr std::array<std::string_view, 14> kFields = {
    "exchange",       "routing-key", "reason",     "content-type", "content-encoding",
    "correlation-id", "reply-to",    "message-id", "group-id",     "type",
    "user-id",        "app-id",      "priority",   "error"};

std::string known_fields() {
  std::string names = "header.NAME";
  for (const std::string_view field : kFields) names += ", " + std::string(field);
  return names;
}

std::string text_of(std::string_view field, std::string_view exchange, std::string_view routing_key,
                    const client::Properties& properties) {
  if (field == "exchange") return std::string(exchange);
  if (field == "routing-key") return std::string(routing_key);
  if (field == "content-type") return properties.content_type;
  if (field == "content-encoding") return properties.content_encoding;
  if (field == "correlation-id") return properties.correlation_id;
  if (field == "reply-to") return properties.reply_to;
  if (field == "message-id") return properties.message_id;
  if (field == "group-id") return properties.group_id;
  if (field == "type") return properties.type;
  if (field == "user-id") return properties.user_id;
  if (field == "app-id") return properties.app_id;
  return std::to_string(properties.priority);
}

/// Returns true if an MQTT client has published the message to this topic.
bool has_topic(std::string_view routing_key, const client::Properties& properties,
               std::string_view topic) {
  v1::MqttProperties exact;
  return properties.mqtt_encoding && exact.ParseFromString(*properties.mqtt_encoding) &&
         topic_of_message(routing_key, exact.topic()) == topic;
}

// Formats a header value the way a user would type it.
std::string text_of(const client::Value& value) {
  if (const auto* text = value.as<std::string>()) return *text;
  return value_json(value);
}

}  // namespace

std::optional<LastDeath> last_death_in(const client::Properties& properties) {
  if (!properties.headers.contains("x-death")) return std::nullopt;
  v1::Properties wire;
  client::to_wire(properties.headers, wire.mutable_headers());
  return last_death_of(wire);
}

const char* const kFilterHelp =
    "Filter expressions (a message must match every --filter):\n"
    "  header.NAME, !header.NAME               the header is present, or absent\n"
    "  header.NAME=VALUE, header.NAME!=VALUE   compare a header\n"
    "  FIELD=VALUE, FIELD!=VALUE               compare a field\n"
    "FIELD is exchange, routing-key, reason (x-first-death-reason), content-type, "
    "content-encoding, correlation-id, reply-to, message-id, group-id, type, user-id, app-id, "
    "priority or error. The error is the reason that a consumer gave for a dead letter, and only "
    "has to contain VALUE. NAME and VALUE may be double-quoted. A quoted VALUE matches only "
    "strings; an "
    "unquoted 3 also matches the number.\n";

/// Reads one expression from left to right.
struct MessageFilter::Parser {
  std::string_view text;
  std::size_t at = 0;

  Status syntax_error(std::size_t where, const std::string& expected) const {
    return Status(Code::kInvalidConfig,
                  fmt::format("filter '{}', position {}: expected {}",
                              printable(text.substr(0, 200)), where + 1, expected));
  }
  bool take(std::string_view word) {
    if (!text.substr(at).starts_with(word)) return false;
    at += word.size();
    return true;
  }
  Result<std::string> quoted() {
    const std::size_t begin = at++;
    std::string out;
    while (at < text.size() && text[at] != '"') {
      if (text[at] == '\\' && at + 1 < text.size()) ++at;
      out += text[at++];
    }
    if (at == text.size())
      return syntax_error(text.size(),
                          fmt::format("a closing quote for the quote at position {}", begin + 1));
    ++at;
    return out;
  }
  Result<std::string> header_name() {
    if (at < text.size() && text[at] == '"') return quoted();
    const std::size_t end = std::min(text.find('=', at), text.size());
    std::string name(text.substr(at, end - at));
    if (name.ends_with('!')) name.pop_back();
    if (name.empty()) return syntax_error(at, "a header's name");
    at += name.size();
    return name;
  }
  Result<std::string> value(bool& text_only) {
    if (at < text.size() && text[at] == '"') {
      text_only = true;
      Result<std::string> out = quoted();
      if (out && at != text.size()) return syntax_error(at, "nothing after the closing quote");
      return out;
    }
    std::string out(text.substr(at));
    at = text.size();
    return out;
  }

  Result<Condition> parse() {
    Condition condition;
    const bool absent = take("!");
    const std::size_t begin = at;
    if (take("header.")) {
      condition.field = "header";
      SEGUE_ASSIGN_OR_RETURN(name, header_name());
      condition.name = std::move(name);
    } else {
      const auto* const found = std::find_if(kFields.begin(), kFields.end(), [&](auto field) {
        const std::string_view rest = text.substr(at);
        return rest.starts_with(field) && (rest.size() == field.size() ||
                                           rest[field.size()] == '=' || rest[field.size()] == '!');
      });
      if (found == kFields.end()) return syntax_error(begin, "one of " + known_fields());
      condition.field = *found;
      at += found->size();
    }
    if (condition.field == "header" && at == text.size()) {
      condition.present = true;
      condition.negated = absent;
      return condition;
    }
    condition.negated = take("!=");
    if (!condition.negated && !take("=")) {
      return syntax_error(
          at, condition.field == "header" ? "=VALUE, !=VALUE or the end" : "=VALUE or !=VALUE");
    }
    if (absent) return syntax_error(0, "!= instead of a leading '!' in a comparison");
    SEGUE_ASSIGN_OR_RETURN(value_text, value(condition.text_only));
    condition.value = std::move(value_text);
    return condition;
  }
};

Status MessageFilter::add(std::string_view expression) {
  SEGUE_ASSIGN_OR_RETURN(condition, Parser{expression}.parse());
  conditions_.push_back(std::move(condition));
  return Status::ok();
}

bool MessageFilter::satisfies(const Condition& condition, std::string_view exchange,
                              std::string_view routing_key, const client::Properties& properties) {
  if (condition.field == "error") {
    const std::string error = last_death_in(properties).value_or(LastDeath()).error;
    const bool same =
        condition.value.empty() ? error.empty() : error.find(condition.value) != std::string::npos;
    return same != condition.negated;
  }
  if (condition.field != "header" && condition.field != "reason") {
    const bool same =
        text_of(condition.field, exchange, routing_key, properties) == condition.value ||
        (condition.field == "routing-key" && has_topic(routing_key, properties, condition.value));
    return same != condition.negated;
  }
  const auto found = properties.headers.find(condition.field == "reason" ? "x-first-death-reason"
                                                                         : condition.name);
  const bool exists = found != properties.headers.end();
  if (condition.present) return exists != condition.negated;
  const bool same = exists &&
                    (!condition.text_only || found->second.as<std::string>() != nullptr) &&
                    text_of(found->second) == condition.value;
  return same != condition.negated;
}

bool MessageFilter::matches(std::string_view exchange, std::string_view routing_key,
                            const client::Properties& properties) const {
  return std::all_of(conditions_.begin(), conditions_.end(), [&](const Condition& condition) {
    return satisfies(condition, exchange, routing_key, properties);
  });
}

bool MessageFilter::matches(const client::MessageHeader& header) const {
  return matches(header.exchange, header.routing_key, header.properties);
}

}  // namespace segue::cli
