#pragma once

#include <functional>
#include <optional>
#include <string>

#include "router/api/call.h"

namespace segue::router::api {

// These functions visit the objects that the session's user may see, one page of a list request at
// a time. They stop at the first error. A `name` restricts them to that one object.

template <typename Object>
using Visit = std::function<Status(const Object&)>;
using OnlyName = std::optional<std::string>;

/// Returns the path parameter {name}, if the route has one.
inline OnlyName name_in_path(const Call& call) {
  return call.has("name") ? OnlyName(call["name"]) : std::nullopt;
}

/// Calls `visit` in the path's virtual host, or else in each one that the user may enter.
Status in_each_vhost(Call& call, const std::function<Status()>& visit);

Status each_vhost(ApiSession& session, const OnlyName& name,
                  const Visit<v1::VhostDescription>& visit);
Status each_user(ApiSession& session, const OnlyName& name,
                 const Visit<v1::UserDescription>& visit);
Status each_session(ApiSession& session, v1::ListSessions filter,
                    const Visit<v1::SessionDescription>& visit);
Status each_consumer(ApiSession& session, const std::string& queue,
                     const Visit<v1::ConsumerDescription>& visit);

// These cover the session's current virtual host.

Status each_queue(ApiSession& session, v1::ListQueues filter,
                  const Visit<v1::QueueDescription>& visit);
Status each_exchange(ApiSession& session, const OnlyName& name,
                     const Visit<v1::ExchangeDescription>& visit);
Status each_binding(ApiSession& session, v1::ListBindings filter,
                    const Visit<v1::BindingDescription>& visit);
Status each_policy(ApiSession& session, bool is_operator, const OnlyName& name,
                   const Visit<v1::PolicyDefinition>& visit);

/// Returns a filter for the definitions of all queues, or of one, without their statistics.
v1::ListQueues queue_definitions(const OnlyName& name = std::nullopt);

/// These return NOT_FOUND unless the user can see the object.
Status require_queue(ApiSession& session, const std::string& name);
Status require_exchange(ApiSession& session, const std::string& name);

}  // namespace segue::router::api
