#include "node/catalog/stale_leader_detector.h"

#include <fmt/format.h>

namespace segue::node {

void StaleLeaderDetector::on_follow(const std::string& node, const CatalogPosition& remote,
                                    const CatalogState& local, QueueId highest_queue) {
  if (!is_enabled()) return;
  awaited_.erase(node);
  any_connected_ = true;
  if (local.contains(remote) && local.assigned(highest_queue)) return;
  std::string detail;
  if (!remote.fits(local.position())) {
    detail =
        fmt::format("created a new catalog, but node {} has messages from a different one", node);
  } else if (remote.index > local.index()) {
    detail = fmt::format("is at index {}, but node {} is at {}", local.index().value, node,
                         remote.index.value);
  } else if (!local.contains(remote)) {
    detail = fmt::format("has diverged from node {}", node);
  } else {
    detail =
        fmt::format("never created queue id {}, which node {} stores", highest_queue.value, node);
  }
  stale_reason_ = fmt::format(
      "catalog leader {} {}: the leader's data directory was lost or is an old copy; stop the "
      "leader and run it once with --recover-catalog (docs/how-to/recover-the-catalog.md)",
      leader_, detail);
}

v1::CatalogFreshness StaleLeaderDetector::at(TimePoint now) const {
  if (!stale_reason_.empty()) return v1::CATALOG_FRESHNESS_STALE;
  const bool waited_enough = now >= awaited_until_ && (any_connected_ || !new_catalog_);
  return awaited_.empty() || waited_enough ? v1::CATALOG_FRESHNESS_CURRENT
                                           : v1::CATALOG_FRESHNESS_UNKNOWN;
}

}  // namespace segue::node
