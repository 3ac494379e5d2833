#pragma once

#include <map>
#include <memory>
#include <string>

#include "common/base/ids.h"
#include "common/catalog/catalog_state.h"
#include "router/nodes/leadership.h"
#include "router/nodes/node_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Tracks which node leads each shard, and chooses the shard's Leadership. A shard counts as
/// replicated permanently, once the catalog shows that or a node announces that it leads the shard.
/// Not thread-safe.
class ShardLeaders {
 public:
  /// The references must outlive this object.
  ShardLeaders(const CatalogState& catalog, NodeTable& nodes);
  ~ShardLeaders();

  /// Reads the announcements in `node.state`. Call whenever that changes.
  void on_node_state(const Node& node);
  /// Call after the catalog has advanced.
  void on_catalog_changed();

  /// Returns the single-copy or replicated rules, whichever apply to the shard.
  const Leadership& leadership(ShardId shard) const;
  /// Returns the shard's latest leader, which may be down. Its id is empty for an unknown shard.
  ShardLeader of(ShardId shard) const {
    return leadership(shard).leader(catalog_.placement(shard));
  }
  /// Returns the latest epoch whose leader has announced that it was elected, or 0.
  std::uint64_t elected_epoch(ShardId shard) const {
    return elected_epochs_.contains(shard) ? elected_epochs_.at(shard) : 0;
  }
  /// Returns true if another node can take the shard over without the help of its leader.
  bool can_fail_over(ShardId shard) const;
  /// Returns true if the shard's leader is connected and has not reported that it cannot serve.
  bool is_available(ShardId shard) const;
  /// Returns the announced reason why the shard is not served, or "" if there is none.
  std::string problem(ShardId shard) const;
  /// Returns true if `node` is connected and reports that it leads the shard, even in an old epoch.
  bool claims(const Node& node, ShardId shard) const;
  /// Returns true if neither this router nor a connected node has a catalog, and a node has
  /// announced that the catalog's shard cannot get a leader.
  bool catalog_is_lost() const;
  NodeTable& nodes() const { return nodes_; }

 private:
  class Replicated;

  void raise(ShardId shard, const std::string& node, std::uint64_t epoch);
  /// Returns the current announcement of a connected node, or null.
  const v1::ShardNotice* notice(const Node* node, ShardId shard) const;
  /// Returns the announcement with which the latest leader claims the shard, or null.
  const v1::ShardNotice* leader_notice(ShardId shard) const;

  const CatalogState& catalog_;
  NodeTable& nodes_;
  std::map<ShardId, std::unique_ptr<Replicated>> replicated_;
  std::map<ShardId, std::uint64_t> elected_epochs_;
  std::map<std::string, std::map<ShardId, v1::ShardNotice>> notices_;  // by node id
};

}  // namespace segue::router
