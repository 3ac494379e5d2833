#pragma once

#include <functional>
#include <string>

#include "common/protocol/listing.h"
#include "router/api/call.h"

namespace segue::router::api {

/// Returns the path parameter {name}, if the route has one.
inline OnlyName name_in_path(const Call& call) {
  return call.has("name") ? OnlyName(call["name"]) : std::nullopt;
}

/// Calls `visit` in the path's virtual host, or else in each one that the user may enter.
Status in_each_vhost(Call& call, const std::function<Status()>& visit);

/// These return NOT_FOUND unless the user can see the object.
Status require_queue(ApiSession& session, const std::string& name);
Status require_exchange(ApiSession& session, const std::string& name);

}  // namespace segue::router::api
