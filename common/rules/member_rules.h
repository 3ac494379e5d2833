#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/types.pb.h"

namespace segue {

using MemberMap = std::map<std::string, v1::NodeMember>;

/// Returns the members as they would be after `change`, or the reason why it is refused.
Result<MemberMap> members_after(const CatalogState& state, const v1::ClusterChange& change);

/// Returns PRECONDITION_FAILED if the id or endpoint of `node` is malformed.
Status check_node_address(const v1::NodeMember& node);

/// Returns NOT_FOUND if `node` is unknown or was removed.
Status check_is_member(const MemberMap& members, const std::string& node);

/// Returns the error for an attempt to declare a connected router gone.
Status router_is_connected(const std::string& router);
/// Appends the change that `gone` makes to the list of routers, if any. The catalog leader deletes
/// the router's queues separately, because they may be many.
Status remove_gone_router(const CatalogState& state, const v1::RouterGoneOp& gone,
                          std::vector<v1::CatalogChange>& changes);

/// Describes the work that keeps `node` in the cluster, or returns an empty string.
std::string remaining_duty(const CatalogState& state, const std::string& node);

}  // namespace segue
