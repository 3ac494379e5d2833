#include "router/api/routes.h"

#include <nlohmann/json.hpp>
#include <optional>

namespace segue::router::api {

namespace {

std::optional<Call::Parameters> match_path(std::string_view path, const Url& url) {
  const std::vector<std::string_view> parts = split(path, '/');
  if (parts.size() + 1 != url.segments.size()) return std::nullopt;
  Call::Parameters parameters;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (parts[i].starts_with('{')) {
      parameters.emplace(parts[i].substr(1, parts[i].size() - 2), url.segments[i + 1]);
    } else if (parts[i] != url.segments[i + 1]) {
      return std::nullopt;
    }
  }
  return parameters;
}

Routes all_routes() {
  Routes routes = message_routes();
  for (const Route& route : selection_routes()) routes.push_back(route);
  for (Route& route : routes) route.has_messages = true;
  for (const Routes& group :
       {queue_routes(), exchange_routes(), policy_routes(), vhost_routes(), user_routes(),
        definition_routes(), connection_routes(), cluster_routes(), health_routes(),
        storage_routes(), monitoring_routes(), mqtt_routes()}) {
    routes.insert(routes.end(), group.begin(), group.end());
  }
  return routes;
}

}  // namespace

RouteMatch find_route(std::string_view method, const Url& url) {
  static const Routes kRoutes = all_routes();
  RouteMatch match;
  for (const Route& route : kRoutes) {
    auto parameters = match_path(route.path, url);
    if (!parameters) continue;
    if (route.method == method) return {&route, *std::move(parameters), ""};
    match.allowed_methods.append(match.allowed_methods.empty() ? "" : ", ").append(route.method);
  }
  return match;
}

Result<std::int64_t> limit_in_body(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  const JsonValue* const value = find_member(body, "value");
  if (value == nullptr || as_integer(*value) == nullptr) {
    return bad_request("body.value must be an integer");
  }
  return *as_integer(*value);
}

Status in_each_vhost(Call& call, const std::function<Status()>& visit) {
  if (call.has("vhost")) return visit();
  return each_vhost(call.session, {}, [&](const v1::VhostDescription& vhost) {
    const Status entered = call.session.enter(vhost.definition().name());
    if (entered.code() == Code::kNotFound) return Status();  // it is being deleted
    SEGUE_RETURN_IF_ERROR(entered);
    SEGUE_RETURN_IF_ERROR(visit());
    return call.session.enter("");
  });
}

Status require_queue(ApiSession& session, const std::string& name) {
  Status found = no_such_object("queue", name);
  SEGUE_RETURN_IF_ERROR(
      each_queue(session, queue_definitions(name), [&](const auto&) { return found = {}; }));
  return found;
}

Status require_exchange(ApiSession& session, const std::string& name) {
  if (name.empty()) return {};
  Status found = no_such_object("exchange", name);
  SEGUE_RETURN_IF_ERROR(each_exchange(session, name, [&](const auto&) { return found = {}; }));
  return found;
}

}  // namespace segue::router::api
