#pragma once

#include <set>
#include <string>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Detects a catalog leader whose data directory was lost or restored from an old copy, by
/// comparing its catalog with those of the other nodes. The result is UNSURE until every node has
/// connected or a deadline has passed. Reactor thread only.
class StaleLeaderDetector {
 public:
  /// `others` lists all nodes except the leader; any that has not connected by `until` is
  /// considered down. `new_catalog` is true if the leader started without a catalog and created
  /// one.
  StaleLeaderDetector(std::string leader, std::set<std::string> others, TimePoint until,
                      bool new_catalog)
      : leader_(std::move(leader)),
        awaited_(std::move(others)),
        awaited_until_(until),
        new_catalog_(new_catalog) {}

  /// Compares the `remote` position reported by `node` with the leader's `local` position.
  void on_follow(const std::string& node, const CatalogPosition& remote,
                 const CatalogPosition& local);
  v1::CatalogStanding at(TimePoint now) const;
  /// Returns true while a newly created catalog must be withheld because an older one may exist. A
  /// follower that adopts a catalog cannot switch to another without restarting.
  bool holds_back(TimePoint now) const {
    return new_catalog_ && at(now) == v1::CATALOG_STANDING_UNSURE;
  }
  /// Returns why the leader is stale, or an empty string. A stale leader refuses changes until it
  /// restarts, because they would fork the catalog.
  const std::string& stale_reason() const { return stale_reason_; }

 private:
  const std::string leader_;
  std::set<std::string> awaited_;
  const TimePoint awaited_until_;
  const bool new_catalog_;
  std::string stale_reason_;
};

}  // namespace segue::node
