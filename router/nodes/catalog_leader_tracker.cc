#include "router/nodes/catalog_leader_tracker.h"

#include <fmt/core.h>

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
  if (node.up && node.state.leads_catalog() && !is_replaced(node)) {
    return claims_.emplace(&node, Claim::kValid).second;
  }
  forget(node);
  return false;
}

void CatalogLeaderTracker::drop_replaced_leaders() {
  std::erase_if(claims_, [this](const auto& claim) { return is_replaced(*claim.first); });
}

bool CatalogLeaderTracker::is_replaced(const Node& node) const {
  if (!can_fail_over()) return false;
  const Node* latest = nodes_.find(shards_.of(kCatalogCarrier).node);
  if (latest == &node) return false;
  // A node that still claims the shard has missed the failover. One that does not may be handing
  // the shard over, so let it finish its requests until its successor leads the catalog.
  return shards_.claims(node, kCatalogCarrier) ||
         (latest != nullptr && latest->up && latest->state.leads_catalog());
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
  if (!can_fail_over()) return catalog_leader_id(catalog_, configured);
  const Node* connected = leader();
  return connected != nullptr ? connected->id : shards_.of(kCatalogCarrier).node;
}

std::string CatalogLeaderTracker::problem() const {
  if (can_fail_over()) {
    if (any_stale()) {
      return fmt::format(
          "the catalog leader lacks changes that this router has seen; if shard {} was given a "
          "leader by force, or the cluster was restored, restart the routers",
          kCatalogCarrier.value);
    }
    if (const std::string reason = shards_.problem(kCatalogCarrier); !reason.empty()) {
      return fmt::format(
          "nothing can be declared, bound or deleted while shard {}, which stores the catalog, is "
          "not served: {}",
          kCatalogCarrier.value, reason);
    }
  } else if (any_stale()) {
    return "the catalog leader lost its data or has an old copy: nothing can be declared, bound or "
           "deleted until you run it once with --recover-catalog "
           "(docs/how-to/recover-the-catalog.md)";
  }
  return "the catalog leader is not reachable: nothing can be declared, bound or deleted until it "
         "is back";
}

}  // namespace segue::router
