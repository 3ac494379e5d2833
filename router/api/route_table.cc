#include "router/api/route_table.h"

#include <optional>

#include "router/api/routes.h"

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

}  // namespace

RouteTable::RouteTable() : routes_(message_routes()) {
  for (Route& route : routes_) route.has_messages = true;
  for (const Routes& group :
       {queue_routes(), exchange_routes(), policy_routes(), vhost_routes(), user_routes(),
        definition_routes(), connection_routes(), cluster_routes(), storage_routes()}) {
    routes_.insert(routes_.end(), group.begin(), group.end());
  }
}

RouteTable::Match RouteTable::find(std::string_view method, const Url& url) const {
  Match match;
  for (const Route& route : routes_) {
    auto parameters = match_path(route.path, url);
    if (!parameters) continue;
    if (route.method == method) return {&route, *std::move(parameters), ""};
    match.allowed_methods.append(match.allowed_methods.empty() ? "" : ", ").append(route.method);
  }
  return match;
}

}  // namespace segue::router::api
