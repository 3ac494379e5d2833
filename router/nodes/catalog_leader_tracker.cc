#include "router/nodes/catalog_leader_tracker.h"

#include <algorithm>

#include "common/catalog/membership.h"

namespace segue::router {

void CatalogLeaderTracker::on_node_up(const Node& node) {
  forget(node);
  if (node.hello.catalog_leader()) claims_[&node] = Claim::kValid;
  drop_replaced_leaders();
}

bool CatalogLeaderTracker::on_node_state(const Node& node) {
  drop_replaced_leaders();
  if (node.up && node.state.leads_catalog() && !leadership().has_lost_catalog(node)) {
    return claims_.emplace(&node, Claim::kValid).second;
  }
  forget(node);
  return false;
}

void CatalogLeaderTracker::drop_replaced_leaders() {
  std::erase_if(claims_,
                [this](const auto& claim) { return leadership().has_lost_catalog(*claim.first); });
}

bool CatalogLeaderTracker::has_claim(const Node& node, Claim claim) const {
  const auto found = claims_.find(&node);
  return found != claims_.end() && found->second == claim;
}

Node* CatalogLeaderTracker::leader() const {
  for (const auto& [id, node] : nodes_.all()) {
    if (leads(*node)) return node.get();
  }
  return nullptr;
}

bool CatalogLeaderTracker::any_stale() const {
  return std::ranges::any_of(claims_,
                             [](const auto& claim) { return claim.second == Claim::kStale; });
}

std::string CatalogLeaderTracker::leader_id(const std::string& configured) const {
  return leadership().catalog_leader(catalog_leader_id(catalog_, configured), leader());
}

std::string CatalogLeaderTracker::problem() const {
  std::string reason = leadership().catalog_problem(any_stale());
  if (!reason.empty()) return reason;
  return "the catalog leader is not reachable: nothing can be declared, bound or deleted until it "
         "is back";
}

}  // namespace segue::router
