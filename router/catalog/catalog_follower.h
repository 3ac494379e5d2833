#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_table.h"

namespace segue::router {

/// Keeps the router's catalog replica up to date by subscribing to the catalog leader's changes.
///
/// If the leader is down or its catalog is outdated, the router subscribes to the other nodes. It
/// uses all of them, because any single node may lag. A router can therefore start without the
/// leader. Not thread-safe.
class CatalogFollower {
 public:
  CatalogFollower(NodeTable& nodes, CatalogView& view, Logger& log)
      : nodes_(nodes), view_(view), log_(log) {}

  void on_node_up(Node& node);
  void on_node_down(Node& node);
  /// Subscribes to all connected nodes, unless one of them leads the catalog.
  void follow_all_if_leaderless();
  void on_feed(Node& node, const v1::CatalogFeed& feed);

 private:
  struct Subscription {
    /// The router's index when it subscribed. Another node's feed can overtake this one, so the
    /// node is outdated only if it lacks this index.
    CatalogIndex after;
    std::vector<v1::CatalogEntry> snapshot;  // the parts received so far
  };

  bool follows_leader() const;
  void follow(Node& node);
  void follow_all();
  void apply_feed(Node& node, const v1::CatalogFeed& feed, Subscription& subscription);
  void apply_snapshot(Node& node, const v1::CatalogFeed& feed, Subscription& subscription);
  void reject_stale_leader(Node& leader, const v1::CatalogFeed& feed);

  NodeTable& nodes_;
  CatalogView& view_;
  Logger& log_;
  std::map<std::string, Subscription> followed_;  // by node id
};

}  // namespace segue::router
