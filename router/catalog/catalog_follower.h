#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/catalog_leader_tracker.h"

namespace segue::router {

/// Keeps the router's catalog replica up to date by subscribing to the catalog leader's changes.
///
/// If the leader is down or its catalog is outdated, the router subscribes to the other nodes. It
/// uses all of them, because any single node may lag. A router can therefore start without the
/// leader. All of those nodes may have missed a change, however. The routers that keep routing
/// therefore report their catalog's index to the nodes. A new router routes through exchanges once
/// it has reached that index (docs/decisions/0075).
///
/// The leader completes changes without a router whose link has timed out. The router therefore
/// holds a lease, which ends before that can happen (docs/decisions/0015). Not thread-safe.
class CatalogFollower {
 public:
  CatalogFollower(NodeTable& nodes, CatalogLeaderTracker& tracker, CatalogView& view,
                  const LoopTime& time, Logger& log)
      : nodes_(nodes), tracker_(tracker), view_(view), time_(time), log_(log) {}

  /// Call also when a connected node becomes the leader.
  void on_node_up(Node& node);
  void on_node_down(Node& node);
  /// Subscribes to all connected nodes, unless one of them leads the catalog.
  void follow_all_if_leaderless();
  void on_feed(Node& node, const v1::CatalogFeed& feed);
  /// Updates the view's lease. Call after each change of a node's state or feed, and on each tick.
  void renew_lease();
  /// Returns why clients should use another router, or an empty string.
  std::string_view why_cut_off() const;

 private:
  struct Subscription {
    /// The router's index when it subscribed. Another node's feed can overtake this one, so the
    /// node is outdated only if it lacks this index.
    CatalogIndex after;
    bool in_snapshot = false;  // the node has begun a snapshot, and not yet ended it
    /// The parts received so far. Empty while a snapshot is being skipped.
    std::optional<CatalogState> snapshot;
    bool has_skipped = false;  // the node's entries may therefore not follow the router's last one
    std::int64_t requested_at_ms = 0;
    /// The node's index according to its latest feed.
    std::optional<CatalogIndex> node_index;
    /// The index that was last reported to the node, and when it may be repeated.
    CatalogIndex reported;
    TimePoint report_again_at{};
  };

  /// Returns until when `node` is certain to treat this router as a follower that has all its
  /// entries, in Unix milliseconds. Returns 0 if it does not.
  std::int64_t lease_from(const Node& node) const;
  std::int64_t lease_without_leader() const;
  /// Reports to the nodes that a catalog with this router's index is complete.
  void report_index();
  /// Withdraws that report at the nodes that have not noticed the leader's return.
  void withdraw_reports();
  /// Marks the catalog as complete if it has reached the index that other routers have reported.
  void complete_if_reported();
  bool follows_leader() const;
  /// Returns true if a snapshot that is newer than the router's catalog is being loaded.
  bool is_loading() const;
  void follow(Node& node);
  void follow_all();
  void apply_feed(Node& node, const v1::CatalogFeed& feed, Subscription& subscription);
  void apply_snapshot(Node& node, const v1::CatalogFeed& feed, Subscription& subscription);
  void reject_stale_leader(Node& leader, const v1::CatalogFeed& feed);

  NodeTable& nodes_;
  CatalogLeaderTracker& tracker_;
  CatalogView& view_;
  const LoopTime& time_;
  Logger& log_;
  TimePoint not_cut_off_at_ = time_.now;
  std::map<std::string, Subscription> followed_;  // by node id
};

}  // namespace segue::router
