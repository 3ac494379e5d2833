#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/catalog/users.h"
#include "router/catalog/catalog_view.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

// What the users of sessions may do, by the catalog as it is now. A session without a user, that
// began while the cluster had none, may do everything. Refusals are ACCESS_REFUSED, and say what
// an administrator can do about them.

/// Who a client is that says so: nobody (empty) while the cluster has no users.
Result<std::string> log_in(const Users& users, const std::string& user,
                           const std::string& password);
/// Whether the user may have a session in the virtual host.
Status check_entry(const Users& users, const std::string& user, const std::string& vhost);
/// Whether the request may be asked.
Status check_request(const Users& users, const std::string& user, const std::string& vhost,
                     const v1::Request& request);
/// In the place of the route of a message with this header; null if the user may publish it, as
/// everybody may answer to a session's own queue. PRECONDITION_FAILED when it says that it is of
/// another user.
std::shared_ptr<const Route> publish_refusal(const CatalogState& catalog, const std::string& user,
                                             const std::string& vhost,
                                             const v1::MessageHeader& header);

}  // namespace segue::router
