#pragma once

#include <algorithm>
#include <map>
#include <string>

#include "common/base/clock.h"
#include "common/base/ids.h"

namespace segue::node {

/// Tracks the routers that do not follow the catalog leader, but may still trust their copy of the
/// catalog. The leader must not complete a change that such a router lacks, because the router
/// would drop messages for a new queue or binding (docs/decisions/0015). Reactor thread only.
class AbsentRouters {
 public:
  /// A router counts as dead `absence` after its lease has ended.
  explicit AbsentRouters(Duration absence) : absence_(absence) {}

  /// Records that `router` has the catalog through `applied`, and may trust it until `lease_end`.
  void add(const std::string& router, CatalogIndex applied, TimePoint lease_end) {
    routers_[router] = {applied, lease_end};
  }
  /// Call when `router` follows the catalog again.
  void remove(const std::string& router) { routers_.erase(router); }
  bool empty() const { return routers_.empty(); }

  /// Returns the highest index at which changes may complete. Set `isolated` if the other nodes
  /// have all lost the leader, because they then keep renewing the leases of the routers.
  CatalogIndex completion_limit(TimePoint now, bool isolated) {
    std::erase_if(routers_,
                  [&](const auto& router) { return now >= router.second.lease_end + absence_; });
    CatalogIndex limit(UINT64_MAX);
    for (const auto& [id, router] : routers_) {
      if (isolated || now < router.lease_end) limit = std::min(limit, router.applied);
    }
    return limit;
  }

 private:
  struct Router {
    CatalogIndex applied;
    TimePoint lease_end;
  };

  const Duration absence_;
  std::map<std::string, Router> routers_;  // by id
};

}  // namespace segue::node
