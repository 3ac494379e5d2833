#include "node/catalog/stale_leader_detector.h"

#include <fmt/core.h>

namespace segue::node {

void StaleLeaderDetector::on_follow(const std::string& node, const CatalogPosition& remote,
                                    const CatalogPosition& local) {
  awaited_.erase(node);
  if (remote.index <= local.index && remote.fits(local)) return;
  const std::string detail =
      remote.fits(local)
          ? fmt::format("is at index {}, but node {} is at {}", local.index.value, node,
                        remote.index.value)
          : fmt::format("created a new catalog, but node {} has messages from a different one",
                        node);
  stale_reason_ = fmt::format(
      "catalog leader {} {}: the leader's data directory was lost or is an old copy; stop the "
      "leader and copy catalog.db to it from node {} (docs/how-to/recover-the-catalog.md)",
      leader_, detail, node);
}

v1::CatalogStanding StaleLeaderDetector::at(TimePoint now) const {
  if (!stale_reason_.empty()) return v1::CATALOG_STANDING_BEHIND;
  return awaited_.empty() || now >= awaited_until_ ? v1::CATALOG_STANDING_WHOLE
                                                   : v1::CATALOG_STANDING_UNSURE;
}

}  // namespace segue::node
