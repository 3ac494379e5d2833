#include "node/catalog/stale_leader_detector.h"

namespace segue::node {

void StaleLeaderDetector::on_follow(const std::string& node, const CatalogPosition& there,
                                    const CatalogPosition& here) {
  awaited_.erase(node);
  if (there.index <= here.index && there.fits(here)) return;
  const std::string whose = there.fits(here)
                                ? "has it at " + std::to_string(here.index.value) + ", and node " +
                                      node + " at " + std::to_string(there.index.value)
                                : "began a new one, and node " + node + " has messages of another";
  why_behind_ = "node " + leader_ + ", which leads the catalog, " + whose +
                ": the leader's data directory was lost or is an old copy; stop it and give it the "
                "other's catalog.db (docs/operations.md)";
}

v1::CatalogStanding StaleLeaderDetector::at(TimePoint now) const {
  if (!why_behind_.empty()) return v1::CATALOG_STANDING_BEHIND;
  return awaited_.empty() || now >= awaited_until_ ? v1::CATALOG_STANDING_WHOLE
                                                   : v1::CATALOG_STANDING_UNSURE;
}

}  // namespace segue::node
