#include "common/catalog/membership.h"

#include <algorithm>

namespace segue {

EndpointMap configured_nodes(const ClusterConfig& config) {
  EndpointMap nodes;
  for (const NodeConfig& node : config.nodes) nodes[node.id] = node.endpoint;
  return nodes;
}

EndpointMap configured_routers(const ClusterConfig& config) {
  EndpointMap routers;
  for (const RouterConfig& router : config.routers) routers[router.id] = router.endpoint;
  routers.erase(kPlaceholderRouter);
  return routers;
}

std::string node_endpoint(const CatalogState& catalog, const EndpointMap& configured,
                          const std::string& node) {
  const v1::NodeMember* member = catalog.find_member(node);
  const auto listed = configured.find(node);
  if (member == nullptr) return listed == configured.end() ? std::string() : listed->second;
  if (member->state() == v1::NodeMember::STATE_REMOVED) return {};
  const bool file_is_current = listed != configured.end() &&
                               std::ranges::count(member->former_endpoints(), listed->second) == 0;
  return file_is_current ? listed->second : member->endpoint();
}

EndpointMap member_nodes(const CatalogState& catalog, const EndpointMap& configured) {
  if (catalog.members().empty()) return configured;
  EndpointMap nodes;
  for (const auto& [id, member] : catalog.members()) {
    if (member.state() == v1::NodeMember::STATE_REMOVED) continue;
    nodes[id] = node_endpoint(catalog, configured, id);
  }
  return nodes;
}

EndpointMap seed_nodes(const CatalogState& catalog, const EndpointMap& configured) {
  EndpointMap nodes = member_nodes(catalog, configured);
  for (const auto& [id, endpoint] : configured) {
    if (catalog.find_member(id) == nullptr) nodes[id] = endpoint;
  }
  return nodes;
}

std::string catalog_leader_id(const CatalogState& catalog, const std::string& configured) {
  const std::string& recorded = catalog.leader().id();
  return recorded.empty() ? configured : recorded;
}

}  // namespace segue
