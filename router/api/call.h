#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "common/http_server/message.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "router/api/api_session.h"
#include "router/api/request_budget.h"
#include "router/base/url.h"

namespace segue::router::api {

class VhostTotals;

/// One authenticated API request, as its handler sees it. Used on one worker thread.
struct Call {
  using Parameters = std::map<std::string, std::string, std::less<>>;

  const http::Request& request;
  const std::string& raw_body;
  const Url& url;
  /// The values of the placeholders in the route's path.
  const Parameters& parameters;
  /// Starts in the virtual host that the path names as {vhost}, if any.
  ApiSession& session;
  /// Covers the raw body, and whatever the handler accumulates.
  RequestBudget::Charge& memory;
  VhostTotals& vhost_totals;
  /// Signalled when the router begins to shut down.
  const std::stop_token shutdown;
  std::optional<std::chrono::steady_clock::time_point> deadline = {};  // see must_pause()

  /// Returns true if a handler that reads, moves or removes messages must answer with what it has:
  /// its client has left, the router is stopping, or 3 s have passed since the first call of this
  /// function. Call it after each message, so that every request makes progress.
  bool must_pause();

  bool has(std::string_view parameter) const { return parameters.contains(parameter); }
  /// Returns a path parameter, or "" if the route has none by that name.
  std::string operator[](std::string_view parameter) const;

  /// These read the query string. A missing parameter is "", false or `fallback`.
  std::string query(std::string_view name) const;
  bool flag(std::string_view name) const { return query(name) == "true"; }
  /// Like flag(), but refuses values other than true and false. It is for the flags that prevent a
  /// change, which a misspelling must not turn off.
  Result<bool> safeguard(std::string_view name) const;
  Result<std::uint64_t> number(std::string_view name, std::uint64_t fallback) const;

  /// Parses the body as a JSON object. An empty body is an empty object. As in RabbitMQ, top-level
  /// booleans and numbers may be given as strings.
  Result<JsonValue> body() const;
};

using Reply = Result<http::Response>;

/// One operation of the API. In `path`, which is relative to /api/, {name} matches any segment.
struct Route {
  std::string_view method;
  std::string_view path;
  Reply (*handler)(Call&);
  /// True if the handler publishes or reads messages. find_route() sets it.
  bool has_messages = false;
};
using Routes = std::vector<Route>;

inline http::Response ok(JsonWriter& json) {
  return {200, json.take()};
}
inline http::Response no_content() {
  return {204};
}
inline Status bad_request(std::string reason) {
  return {Code::kPreconditionFailed, std::move(reason)};
}

/// Parses a decimal number. `name` is used in the error.
Result<std::uint64_t> parse_number(std::string_view name, std::string_view text);

/// Sends a request that changes something. Returns 201 if it created an object, and otherwise 204.
Reply change(Call& call, const v1::Request& request);

/// Returns an error whose `error` and `reason` are RabbitMQ's, because tools compare them. `detail`
/// is Segue's explanation.
http::Response rabbitmq_error(int status, std::string_view error, std::string_view reason,
                              std::string_view detail);

/// Converts a failure to its HTTP status and JSON error. RabbitMQ's wording can depend on the
/// `route` and `vhost` of the request.
http::Response response_of(const Status& failure, const Route& route = {},
                           std::string_view vhost = {});

}  // namespace segue::router::api
