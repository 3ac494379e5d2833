#include "common/selection/message_filter.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <optional>
#include <utility>

#include "common/base/clock.h"
#include "common/base/utf8.h"
#include "common/config/config_values.h"
#include "common/json/reader/field_json.h"
#include "common/messages/redrive.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/message_state.h"
#include "common/text/number_format.h"
#include "common/text/spaces.h"
#include "common/text/time_text.h"

namespace segue {

namespace {

/// The fields that can be compared without a message's body.
constexpr std::array<std::string_view, 19> kFieldsWithoutBody = {
    "exchange", "routing-key", "key",         "state",        "reason",           "last-reason",
    "error",    "dead-since",  "dead-before", "content-type", "content-encoding", "correlation-id",
    "reply-to", "message-id",  "group-id",    "type",         "user-id",          "app-id",
    "priority"};

constexpr std::array<std::string_view, 4> kStates = {
    state_name(v1::BrowseOk::STATE_READY), state_name(v1::BrowseOk::STATE_UNSETTLED),
    state_name(v1::BrowseOk::STATE_IN_BACKOFF), kDelayedState};

constexpr std::array<std::string_view, 4> kDeathReasons = {"rejected", "expired", "maxlen",
                                                           "delivery_limit"};

std::string property_text(std::string_view field, const v1::Properties& properties) {
  if (field == "content-type") return properties.content_type();
  if (field == "content-encoding") return properties.content_encoding();
  if (field == "correlation-id") return properties.correlation_id();
  if (field == "reply-to") return properties.reply_to();
  if (field == "message-id") return properties.message_id();
  if (field == "group-id") return properties.group_id();
  if (field == "type") return properties.type();
  if (field == "user-id") return properties.user_id();
  if (field == "app-id") return properties.app_id();
  return std::to_string(properties.priority());
}

/// Returns the topic to which an MQTT client has published the message, or else its routing key.
std::string topic_or_key(const v1::MessageHeader& header) {
  if (!header.properties().has_mqtt()) return header.routing_key();
  return std::string(topic_of_message(header.routing_key(), header.properties().mqtt().topic()));
}

/// Formats a header value the way a user would type it.
std::string typed_text(const v1::FieldValue& value) {
  return value.has_string_value() ? value.string_value() : json_of(value);
}

bool has_text(std::string_view field, std::string_view text) {
  return text.empty() || (!field.empty() && ::memmem(field.data(), field.size(), text.data(),
                                                     text.size()) != nullptr);
}

/// Returns true if the text occurs in the message's body, routing key, topic, ids or headers.
bool contains_text(const v1::MessageHeader& header, std::string_view body, std::string_view text) {
  const v1::Properties& properties = header.properties();
  const auto is_in_header = [&](const auto& entry) {
    return has_text(entry.first + "=" + typed_text(entry.second), text);
  };
  return has_text(body, text) || has_text(header.routing_key(), text) ||
         has_text(topic_or_key(header), text) || has_text(properties.message_id(), text) ||
         has_text(properties.correlation_id(), text) || has_text(properties.group_id(), text) ||
         std::any_of(properties.headers().begin(), properties.headers().end(), is_in_header) ||
         has_text(json_of(properties.headers()), text);
}

std::optional<std::int64_t> filter_time_ms(std::string_view text) {
  if (const auto age = parse_duration(text)) return SystemClock().wall_ms() - age->count();
  if (const auto time = parse_time(text)) return time->time_since_epoch().count();
  return std::nullopt;
}

}  // namespace

const char* const kFilterHelp =
    "Filter expressions (a message must match every --filter):\n"
    "  header.NAME, !header.NAME               the header is present, or absent\n"
    "  header.NAME=VALUE, header.NAME!=VALUE   compare a header\n"
    "  FIELD=VALUE, FIELD!=VALUE               compare a field\n"
    "  key=VALUE                               the group id, or what x-key-source names\n"
    "  text=VALUE                              VALUE occurs in the body, an id or a header\n"
    "  state=VALUE                             ready, unsettled, backoff or delayed\n"
    "  reason=VALUE, last-reason=VALUE         why it was first or last dead-lettered\n"
    "  error=VALUE                             VALUE occurs in a consumer's reason\n"
    "  dead-since=TIME, dead-before=TIME       when it was dead-lettered\n"
    "FIELD is exchange, routing-key, content-type, content-encoding, correlation-id, reply-to, "
    "message-id, group-id, type, user-id, app-id or priority. TIME is an age such as 2h, or a time "
    "such as 2030-01-31T08:00:00Z or 2030-01-31T09:00:00+01:00. Spaces around the operator are "
    "ignored, and == is the same as =. NAME and VALUE may be in single or double quotes. A quoted "
    "VALUE matches only strings; an unquoted 3 also matches the number. A filter can have 100 "
    "expressions with 16 KiB in all.\n";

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
  void skip_spaces() { at = text.size() - without_outer_spaces(text.substr(at)).size(); }
  bool is_at_quote() const { return text.substr(at, 1) == "\"" || text.substr(at, 1) == "'"; }
  Result<std::string> quoted() {
    const std::size_t begin = at++;
    std::string out;
    while (at < text.size() && text[at] != text[begin]) {
      if (text[at] == '\\' && at + 1 < text.size()) ++at;
      out += text[at++];
    }
    if (at == text.size())
      return syntax_error(text.size(),
                          fmt::format("a closing quote for the quote at position {}", begin + 1));
    ++at;
    return out;
  }
  /// Reads up to the next space or operator.
  std::string_view word() {
    const std::string_view rest = text.substr(at);
    const std::string_view found =
        without_outer_spaces(rest.substr(0, rest.find_first_of("=!<>~ \t")));
    if (!found.empty()) at = static_cast<std::size_t>(found.end() - text.begin());
    return found;
  }
  Result<std::string> header_name() {
    if (is_at_quote()) return quoted();
    const std::string_view name = word();
    if (name.empty()) return syntax_error(at, "a header's name");
    return std::string(name);
  }
  Result<std::string> value(bool& text_only) {
    if (is_at_quote()) {
      text_only = true;
      Result<std::string> out = quoted();
      if (out && at != text.size()) return syntax_error(at, "nothing after the closing quote");
      return out;
    }
    std::string out(text.substr(at));
    if (RE2::PartialMatch(out, R"(^([=~`\x{2018}\x{201c}\x{201e}]|[<>]\s*\d+$))"))
      return syntax_error(at, "a plain value after = or !=, or one in straight quotes");
    if (RE2::PartialMatch(out, R"((?i)\s(and|or|&&|\|\|)\s+[\w.-]+\s*!?=)")) {
      return syntax_error(at,
                          "one comparison; give each its own filter, or put the value in quotes");
    }
    at = text.size();
    return out;
  }

  Result<Condition> parse() {
    Condition condition;
    const bool absent = take("!");
    skip_spaces();
    const std::size_t begin = at;
    if (take("header.")) {
      condition.field = "header";
      SEGUE_ASSIGN_OR_RETURN(name, header_name());
      condition.name = std::move(name);
    } else {
      condition.field = word();
      if (condition.field != "text" &&
          !std::ranges::contains(kFieldsWithoutBody, condition.field)) {
        return syntax_error(begin, fmt::format("one of header.NAME, {}, text",
                                               fmt::join(kFieldsWithoutBody, ", ")));
      }
    }
    skip_spaces();
    if (condition.field == "header" && at == text.size()) {
      condition.present = true;
      condition.negated = absent;
      return condition;
    }
    condition.negated = take("!=");
    if (!condition.negated && !take("=")) {
      if (text.find_first_of("<>", at) == at)
        return syntax_error(at, "= or !=; a filter cannot compare with < or >");
      return syntax_error(at, condition.field == "header"
                                  ? "=VALUE, !=VALUE or the end; put an unusual NAME in quotes"
                                  : "=VALUE or !=VALUE");
    }
    take("=");
    skip_spaces();
    if (absent) return syntax_error(0, "!= instead of a leading '!' in a comparison");
    const std::size_t value_at = at;
    SEGUE_ASSIGN_OR_RETURN(value_text, value(condition.text_only));
    condition.value = std::move(value_text);
    if (condition.field == "state" && !std::ranges::contains(kStates, condition.value))
      return syntax_error(value_at, fmt::format("one of {}", fmt::join(kStates, ", ")));
    if (!condition.field.starts_with("dead-")) return condition;
    const std::optional<std::int64_t> time_ms = filter_time_ms(condition.value);
    if (!time_ms) {
      return syntax_error(value_at,
                          "an age such as 2h, or a time with a zone, such as 2030-01-31T08:00:00Z");
    }
    condition.time_ms = *time_ms;
    return condition;
  }
};

Status MessageFilter::add(const std::vector<std::string>& expressions) {
  std::size_t bytes = 0;
  for (const std::string& expression : expressions) bytes += expression.size();
  if (expressions.size() > kMaxExpressions || bytes > kMaxBytes) {
    return {
        Code::kInvalidConfig,
        fmt::format("the filter has {} and {} bytes; the limits are {} and {}",
                    counted(expressions.size(), "expression"), bytes, kMaxExpressions, kMaxBytes)};
  }
  for (const std::string& expression : expressions) {
    SEGUE_ASSIGN_OR_RETURN(condition, Parser{without_outer_spaces(expression)}.parse());
    conditions_.push_back(std::move(condition));
  }
  return Status::ok();
}

void MessageFilter::require(std::string field, std::string value) {
  if (!value.empty()) conditions_.push_back({.field = std::move(field), .value = std::move(value)});
}

MessageFilter MessageFilter::only_in_backoff() const {
  // Test the state first, so that no other message is reported for an unknown key.
  MessageFilter filter;
  filter.require("state", std::string(state_name(v1::BrowseOk::STATE_IN_BACKOFF)));
  filter.conditions_.insert(filter.conditions_.end(), conditions_.begin(), conditions_.end());
  return filter;
}

bool MessageFilter::has_negation() const {
  return std::ranges::any_of(conditions_, [](const Condition& condition) {
    return condition.negated && condition.field != "state";
  });
}

bool MessageFilter::ignores_bodies() const {
  return std::ranges::all_of(conditions_, [](const Condition& condition) {
    return condition.field == "header" ||
           std::ranges::contains(kFieldsWithoutBody, condition.field);
  });
}

bool MessageFilter::tests_state() const {
  return std::ranges::contains(conditions_, "state", &Condition::field);
}

bool MessageFilter::admits_state(std::string_view state) const {
  return std::ranges::all_of(conditions_, [&](const Condition& condition) {
    return condition.field != "state" || (condition.value == state) != condition.negated;
  });
}

bool MessageFilter::admits_only_delayed() const {
  return std::ranges::all_of(kStates, [&](std::string_view state) {
    return admits_state(state) == (state == kDelayedState);
  });
}

std::vector<std::string> MessageFilter::fields() const {
  std::vector<std::string> names;
  for (const Condition& condition : conditions_) {
    std::string name = condition.field;
    if (name == "header") name += "." + printable(condition.name.substr(0, 100));
    if (!std::ranges::contains(names, name)) names.push_back(std::move(name));
  }
  return names;
}

Status MessageFilter::check_values() const {
  for (const Condition& condition : conditions_) {
    if (condition.field.ends_with("reason") && !condition.value.empty() &&
        std::count(kDeathReasons.begin(), kDeathReasons.end(), condition.value) == 0) {
      return {Code::kInvalidConfig,
              fmt::format("unknown reason {}; expected one of {}", in_quotes(condition.value),
                          fmt::join(kDeathReasons, ", "))};
    }
    if (condition.present || !condition.value.empty()) continue;
    if (condition.field == "text") return {Code::kInvalidConfig, "the filter on text is empty"};
    if (condition.text_only) continue;
    return {Code::kInvalidConfig,
            fmt::format("the filter on {} is empty; write \"\" if you mean an empty value",
                        condition.field == "header" ? "header " + in_quotes(condition.name)
                                                    : condition.field)};
  }
  return {};
}

bool MessageFilter::satisfies(const Condition& condition, const v1::MessageHeader& header,
                              std::string_view body, const MessageStatus& status) {
  const std::string_view field = condition.field;
  const std::string& value = condition.value;
  const v1::Properties& properties = header.properties();
  if (field == "header" || field == "reason") {
    const auto found = properties.headers().find(
        field == "reason" ? "x-first-death-reason" : std::string_view(condition.name));
    if (found == properties.headers().end()) return false;
    return condition.present || ((!condition.text_only || found->second.has_string_value()) &&
                                 typed_text(found->second) == value);
  }
  if (field == "text") return contains_text(header, body, value);
  if (field == "state") return status.state == value;
  if (field == "exchange") return header.exchange() == value;
  if (field == "routing-key") return header.routing_key() == value || topic_or_key(header) == value;
  if (field != "error" && field != "last-reason" && !field.starts_with("dead-"))
    return property_text(field, properties) == value;
  const LastDeath death = last_death_of(properties).value_or(LastDeath());
  if (field == "error") {
    if (value.empty()) return death.error.empty() && status.failure_reason.empty();
    return has_text(death.error, value) || has_text(status.failure_reason, value);
  }
  if (field == "last-reason") return death.reason == value;
  return death.time_ms != 0 && (death.time_ms >= condition.time_ms) == (field == "dead-since");
}

bool MessageFilter::matches(const v1::MessageHeader& header, std::string_view body,
                            const KeyOf& key_of, const MessageStatus& status) const {
  return std::all_of(conditions_.begin(), conditions_.end(), [&](const Condition& condition) {
    if (condition.field != "key")
      return satisfies(condition, header, body, status) != condition.negated;
    const std::optional<std::string> key = key_of(header);
    return key && (*key == condition.value) != condition.negated;
  });
}

}  // namespace segue
