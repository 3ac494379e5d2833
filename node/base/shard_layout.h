#pragma once

// Spreads shards and their replicas evenly over the nodes. Every node computes the same result from
// the same input, so nothing has to be stored or agreed. See
// docs/decisions/0098-an-even-layout.md.

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "common/base/ids.h"

namespace segue::node {

/// The zone of each node, by node id. A node with an empty zone counts as a separate zone.
using NodeZones = std::map<std::string, std::string>;

/// Returns the node of each shard in a new cluster. The nodes get equal numbers of shards, to
/// within one. Requires at least one node. The order of `node_ids` does not matter.
std::vector<std::string> place_shards(std::uint32_t shard_count,
                                      const std::vector<std::string>& node_ids);

/// Returns the rank of `node` for `shard`; lower is better. The preferred leader comes first. The
/// others are ordered by rendezvous hashing (Thaler and Ravishankar, 1998), so that adding or
/// removing a node does not change the order of the rest.
std::uint64_t replica_rank(ShardId shard, const std::string& node, const std::string& preferred);

/// Chooses the nodes that hold each shard's replicas. Not thread-safe.
///
/// The layout is the one that a new cluster of the current members would have. Each shard uses as
/// many zones as possible, and the nodes hold equal numbers of replicas, to within one, as far as
/// the zones allow. Moving one shard or losing one node does not change the layout, and thus copies
/// no other shard.
class ReplicaLayout {
 public:
  /// Computes the layout, unless the arguments are those of the previous call.
  void update(std::uint32_t shard_count, const NodeZones& members, std::uint32_t factor);

  /// Returns up to `count` of the `candidates`, in as many zones as possible. Prefers `home`, then
  /// `kept`, then the shard's nodes in the layout, and then the others in the order of
  /// replica_rank().
  std::vector<std::string> choose(ShardId shard, const NodeZones& candidates,
                                  const std::string& home, std::uint32_t count,
                                  std::span<const std::string> kept = {}) const;

 private:
  NodeZones members_;
  std::uint32_t factor_ = 0;
  /// The nodes of each shard. The first is the one from place_shards().
  std::vector<std::vector<std::string>> replicas_;
};

}  // namespace segue::node
