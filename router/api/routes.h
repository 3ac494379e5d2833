#pragma once

#include "router/api/call.h"

namespace segue::router::api {

// The API's operations, by subject. openapi.yaml describes each of them.

Routes queue_routes();
Routes message_routes();
Routes exchange_routes();
Routes policy_routes();
Routes vhost_routes();
Routes user_routes();
Routes definition_routes();
Routes connection_routes();
Routes cluster_routes();
Routes storage_routes();

/// Returns the path's {exchange}. Paths call the default exchange "amq.default".
inline std::string exchange_in_path(const Call& call) {
  return call["exchange"] == "amq.default" ? "" : call["exchange"];
}

/// Returns the router's view of the cluster.
Result<v1::ClusterStatusOk> cluster_status(Call& call);
/// Returns the id of the router that reported `status`.
std::string router_name(const v1::ClusterStatusOk& status);

}  // namespace segue::router::api
