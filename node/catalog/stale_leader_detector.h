#pragma once

#include <set>
#include <string>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Detects that the catalog leader has lost catalog changes. This happens if its data directory was
/// lost or restored from an old copy.
///
/// The leader is stale if any node connects with a newer or different catalog. Otherwise it counts
/// as current once all nodes have connected or a deadline has passed. Until then, at() returns
/// UNSURE. A new catalog also needs at least one other node, because only that node can tell a
/// first start from a lost disk. Reactor thread only.
class StaleLeaderDetector {
 public:
  /// Creates a disabled detector, for a leader that is known to have every committed entry.
  StaleLeaderDetector() = default;
  /// `others` lists all nodes except the leader. The detector waits for them to connect until the
  /// deadline `until`. `new_catalog` is true if no other node has ever followed this catalog.
  StaleLeaderDetector(std::string leader, std::set<std::string> others, TimePoint until,
                      bool new_catalog)
      : leader_(std::move(leader)),
        awaited_(std::move(others)),
        awaited_until_(until),
        new_catalog_(new_catalog) {}

  bool is_enabled() const { return !leader_.empty(); }
  /// Call when `node` subscribes to catalog updates. Marks the leader as stale if the node has a
  /// newer or different catalog. `remote` is the node's catalog version, and `highest_queue` is the
  /// highest id of a queue that it stores. `local` is the leader's catalog.
  void on_follow(const std::string& node, const CatalogPosition& remote, const CatalogState& local,
                 QueueId highest_queue = {});
  v1::CatalogFreshness at(TimePoint now) const;
  /// Returns true if the leader must not send its newly created catalog to followers yet. A node
  /// that has not connected may still have the original catalog. A follower that accepted the new
  /// one could not switch back without restarting.
  bool defers_feed(TimePoint now) const {
    return new_catalog_ && at(now) == v1::CATALOG_FRESHNESS_UNKNOWN;
  }
  /// Returns why the leader is stale, or an empty string. A stale leader refuses changes until it
  /// restarts, because they would fork the catalog.
  const std::string& stale_reason() const { return stale_reason_; }

 private:
  std::string leader_;
  std::set<std::string> awaited_;
  TimePoint awaited_until_;
  bool new_catalog_ = false;
  bool any_connected_ = false;
  std::string stale_reason_;
};

}  // namespace segue::node
