#include "cli/admin/layout_change.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

bool layout_is_changing(const v1::ClusterStatusOk& cluster) {
  const auto is_changing = [&](const v1::ShardDescription& shard) {
    return is_moving(shard) && (cluster.catalog_available() || !has_replicas(shard) ||
                                !has_automatic_move(shard.placement()));
  };
  return std::ranges::any_of(cluster.shards(), is_changing) ||
         std::ranges::any_of(cluster.nodes(), [&](const v1::NodeDescription& node) {
           return node.draining() && node.id() == cluster.catalog_leader();
         });
}

bool can_cancel_automatic_move(const v1::ClusterStatusOk& cluster) {
  return std::ranges::any_of(cluster.shards(), [](const v1::ShardDescription& shard) {
    return has_automatic_move(shard.placement()) &&
           shard.node() != shard.placement().move().target();
  });
}

bool replicas_are_settling(const v1::ClusterStatusOk& cluster) {
  return std::ranges::any_of(cluster.shards(), [](const v1::ShardDescription& shard) {
    const v1::ReplicaSet& set = newest_replica_set(shard);
    return has_replicas(shard) &&
           (shard.node() != home_of(shard) || std::cmp_greater(set.replicas_size(), set.factor()));
  });
}

std::string layout_change(const v1::ClusterStatusOk& before, const v1::ClusterStatusOk& after) {
  if (before.catalog_leader() != after.catalog_leader()) {
    return "the catalog leadership moved to node " + after.catalog_leader();
  }
  for (const v1::NodeDescription& node : after.nodes()) {
    if (!std::ranges::contains(before.nodes(), node.id(), &v1::NodeDescription::id))
      return fmt::format("node {} was added", node.id());
  }
  // Epochs also reveal a shard that has moved away and back.
  for (int i = 0; i < std::min(before.shards().size(), after.shards().size()); ++i) {
    const v1::ShardDescription& was = before.shards()[i];
    const v1::ShardDescription& is = after.shards()[i];
    if (was.placement().epoch() != is.placement().epoch())
      return fmt::format("shard {} moved to node {}", i, is.node());
    if (has_replicas(was) != has_replicas(is) ||
        newest_replica_set(was).version() != newest_replica_set(is).version()) {
      return fmt::format("the replicas of shard {} changed", i);
    }
  }
  return {};
}

}  // namespace segue::cli
