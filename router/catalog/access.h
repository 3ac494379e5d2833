#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/catalog/users.h"
#include "router/catalog/catalog_view.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

// Authentication and permission checks against the current catalog. An anonymous session (empty
// user name, opened while the cluster had no users) may do everything. A failed check returns
// ACCESS_REFUSED.

/// Verifies the credentials and returns the user name, or "" if the cluster has no users.
Result<std::string> log_in(const Users& users, const std::string& user,
                           const std::string& password);
/// Checks that the user may open a session in the virtual host.
Status check_vhost_access(const Users& users, const std::string& user, const std::string& vhost);
/// Checks that the user has the permissions that `request` needs.
Status check_request(const Users& users, const std::string& user, const std::string& vhost,
                     const v1::Request& request);
/// Checks that the user may publish a message with this header. Returns null if so. Otherwise
/// returns the error in Route::status.
///
/// Publishing to a reply queue needs no permission. A user_id that names another user fails with
/// PRECONDITION_FAILED.
std::shared_ptr<const Route> publish_refusal(const CatalogState& catalog, const std::string& user,
                                             const std::string& vhost,
                                             const v1::MessageHeader& header);

}  // namespace segue::router
