#pragma once

// Combines the catalog's members with the configuration file. The catalog decides which nodes
// belong to the cluster and which one leads. The file decides until the catalog has members. It
// also overrides the endpoints of the nodes that it lists, unless a node has been removed from that
// endpoint and added at another. A restored catalog has no endpoints except those of the file.

#include <map>
#include <string>

#include "common/catalog/catalog_state.h"
#include "common/config/config.h"

namespace segue {

/// Endpoints by node id or router id.
using EndpointMap = std::map<std::string, std::string>;

/// Returns the nodes that `config` lists.
EndpointMap configured_nodes(const ClusterConfig& config);
/// Returns the routers that `config` lists.
EndpointMap configured_routers(const ClusterConfig& config);

/// Returns the endpoint of `node`, or an empty string if the node is unknown or was removed.
std::string node_endpoint(const CatalogState& catalog, const EndpointMap& configured,
                          const std::string& node);
/// Returns the active and draining nodes.
EndpointMap member_nodes(const CatalogState& catalog, const EndpointMap& configured);
/// Returns member_nodes() and the configured nodes that `catalog` does not know. If `catalog` is
/// outdated, these may be members too.
EndpointMap seed_nodes(const CatalogState& catalog, const EndpointMap& configured);
/// Returns the id of the catalog leader, or `configured` if the catalog has no members.
std::string catalog_leader_id(const CatalogState& catalog, const std::string& configured);

}  // namespace segue
