#include "cli/admin/layout_change.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/monitoring/cluster_health.h"

namespace segue::cli {

bool layout_is_changing(const v1::ClusterStatusOk& cluster) {
  return std::ranges::any_of(cluster.shards(), is_moving) ||
         std::ranges::any_of(cluster.nodes(), [&](const v1::NodeDescription& node) {
           return node.draining() && node.id() == cluster.catalog_leader();
         });
}

std::string layout_change(const v1::ClusterStatusOk& before, const v1::ClusterStatusOk& after) {
  if (before.catalog_leader() != after.catalog_leader()) {
    return "the catalog leadership moved to node " + after.catalog_leader();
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
