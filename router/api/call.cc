#include "router/api/call.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "common/catalog/user_tags.h"
#include "router/base/errors.h"

namespace segue::router::api {

namespace {

/// Returns the `reason` that RabbitMQ gives with status 401 to a user who has a valid password.
std::string refusal_reason(const Cause& cause, const Route& route, std::string_view vhost) {
  if (cause.reason() == Cause::NO_VHOST_ACCESS) return "User not authorised to access virtual host";
  if (cause.reason() != Cause::NO_PERMISSION || cause.arguments_size() < 3)
    return "Access refused.";
  const std::string& missing = cause.arguments(2);
  if (missing == kManagementTag) return "Not management user";
  if (missing == kAdministratorTag) return "Not administrator user";
  if (missing == kMonitoringTag) return "Not monitor user";
  if (missing == kPolicymakerTag) return "User not authorised to access object";
  if (!route.has_messages) return "Access refused.";
  return fmt::format("ACCESS_REFUSED - {} access to {} in vhost {} refused for user {}", missing,
                     cause.arguments(0), in_quotes(vhost), cause.arguments(1));
}

/// Returns the `reason` that RabbitMQ gives if a PUT or POST refers to a missing object. Returns an
/// empty string if RabbitMQ has only its general reason.
std::string absence_reason(const Cause& cause, const Route& route, std::string_view vhost) {
  if (route.method != "PUT" && route.method != "POST") return "";
  if (cause.reason() == Cause::NO_SUCH_VHOST) return "vhost_not_found";
  if (cause.reason() != Cause::NO_SUCH_OBJECT || cause.arguments().empty()) return "";
  if (route.path.starts_with("bindings"))
    return fmt::format("no {} in vhost {}", cause.arguments(0), in_quotes(vhost));
  if (!route.has_messages) return "";
  return route.path.starts_with("queues") ? "queue_not_found" : "exchange_not_found";
}

}  // namespace

bool Call::must_pause() {
  constexpr std::chrono::seconds kMessageCallTime{3};
  const auto now = std::chrono::steady_clock::now();
  if (!deadline) deadline = now + kMessageCallTime;
  return now >= *deadline || request.abandoned.stop_requested() || shutdown.stop_requested();
}

std::string Call::operator[](std::string_view parameter) const {
  const auto found = parameters.find(parameter);
  return found == parameters.end() ? "" : found->second;
}

std::string Call::query(std::string_view name) const {
  const auto found = url.query.find(name);
  return found == url.query.end() ? "" : found->second;
}

Result<bool> Call::safeguard(std::string_view name) const {
  if (!url.query.contains(name) || query(name) == "false") return false;
  if (flag(name)) return true;
  return bad_request(
      fmt::format("{} is {}; it must be true or false", name, in_quotes(query(name))));
}

Result<std::uint64_t> Call::number(std::string_view name, std::uint64_t fallback) const {
  const std::string text = query(name);
  return text.empty() ? fallback : parse_number(name, text);
}

Result<JsonValue> Call::body() const {
  if (raw_body.empty()) return JsonValue::object();
  // A value takes this much in the parsed document and in the messages that are built from it.
  constexpr std::size_t kBytesPerValue = 256;
  const auto values = std::ranges::count_if(
      raw_body, [](char letter) { return letter == ',' || letter == '[' || letter == '{'; });
  SEGUE_RETURN_IF_ERROR(
      memory.add(3 * raw_body.size() + kBytesPerValue * static_cast<std::size_t>(values),
                 "send a smaller body (`segue definitions import` has no such limit)"));
  SEGUE_ASSIGN_OR_RETURN(document, parse_json(raw_body));
  if (!document.is_object()) return bad_request("the body must be a JSON object");
  for (const char* name : {"durable", "auto_delete", "internal", "exclusive", "tracing", "count",
                           "truncate", "priority"}) {
    const auto member = document.find(name);
    if (member == document.end() || !member->is_string()) continue;
    const Result<JsonValue> value = parse_json(as_string(*member)->substr(0, 32));
    if (value && (value->is_boolean() || value->is_number_integer())) *member = *value;
  }
  return std::move(document);
}

Result<std::uint64_t> parse_number(std::string_view name, std::string_view text) {
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc() && end == text.data() + text.size()) return number;
  return bad_request(
      fmt::format("{} is {}; it must be a non-negative integer", name, in_quotes(text)));
}

Reply change(Call& call, const v1::Request& request) {
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return reply.created() || reply.queue_declare_ok().created() ? http::Response{201} : no_content();
}

http::Response rabbitmq_error(int status, std::string_view error, std::string_view reason,
                              std::string_view detail) {
  JsonWriter json;
  json.begin_object().field("error", error).field("reason", reason).field("detail", detail);
  return {status, json.end_object().take()};
}

http::Response response_of(const Status& failure, const Route& route, std::string_view vhost) {
  const Cause& cause = failure.cause() == nullptr ? Cause::default_instance() : *failure.cause();
  switch (failure.code()) {
    case Code::kAccessRefused:
      return rabbitmq_error(401, "not_authorised", refusal_reason(cause, route, vhost),
                            failure.message());
    case Code::kNotFound:
      if (const std::string reason = absence_reason(cause, route, vhost); !reason.empty())
        return rabbitmq_error(404, "not_found", reason, failure.message());
      return rabbitmq_error(404, "Object Not Found", "Not Found", failure.message());
    case Code::kContentTooLarge:
      return http::error_response(413, failure.message());
    case Code::kPreconditionFailed:
    case Code::kResourceLocked:
    case Code::kNotAllowed:
    case Code::kNotImplemented:
    case Code::kFrameError:
    case Code::kNoCredit:
    case Code::kInvalidConfig:
      return http::error_response(400, failure.message());
    default:
      return http::error_response(503, failure.message());
  }
}

}  // namespace segue::router::api
