#include "client/cli/admin/layout_change.h"

#include <fmt/core.h>

#include <algorithm>

namespace segue::cli {

bool layout_is_changing(const client::ClusterDescription& cluster) {
  return std::ranges::any_of(cluster.shards, &client::ShardDescription::moving) ||
         std::ranges::any_of(cluster.nodes, [&](const client::NodeDescription& node) {
           return node.draining && node.id == cluster.catalog_leader;
         });
}

std::string layout_change(const client::ClusterDescription& before,
                          const client::ClusterDescription& after) {
  if (before.catalog_leader != after.catalog_leader) {
    return "the catalog leadership moved to node " + after.catalog_leader;
  }
  // Epochs also reveal a shard that has moved away and back.
  for (std::size_t i = 0; i < std::min(before.shards.size(), after.shards.size()); ++i) {
    const client::ShardDescription& was = before.shards[i];
    const client::ShardDescription& is = after.shards[i];
    if (was.epoch != is.epoch) return fmt::format("shard {} moved to node {}", i, is.node);
    if (is.replication &&
        (!was.replication || was.replication->version != is.replication->version)) {
      return fmt::format("the replicas of shard {} changed", i);
    }
  }
  return {};
}

}  // namespace segue::cli
