#pragma once

#include <set>
#include <string>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Detects that the catalog leader is stale: its data directory was lost or restored from an old
/// copy. Compares the leader's catalog with that of each node that connects. If no node reveals a
/// problem, the result is UNSURE until all have connected or a deadline has passed. Reactor thread
/// only.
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
  /// Returns true if the leader must not send its newly created catalog to followers yet. A node
  /// that has not connected may still have the original catalog. A follower that accepted the new
  /// one could not switch back without restarting.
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
