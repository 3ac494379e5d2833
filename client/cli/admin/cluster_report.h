#pragma once

#include <cstddef>
#include <string>

#include "segue/cluster.h"

namespace segue::cli {

/// Returns true if every node is connected and the catalog and all shards are available.
bool healthy(const client::ClusterDescription& cluster);

/// Returns true if a shard lacks an in-sync replica, or a node has a problem with etcd. A further
/// failure may then make shards unavailable.
bool degraded(const client::ClusterDescription& cluster);

/// The health of one router or node.
struct MemberHealth {
  bool known = false;  // true if the cluster has a router or node with the requested id
  /// For a router, true if the CLI is connected to it. For a node, true if the CLI's router is
  /// connected to it.
  bool up = false;
  std::string text;  // a one-line description
};
MemberHealth member_health(const client::ClusterDescription& cluster, const std::string& id);

/// Formats the output of `segue status`. `shards` adds a row per shard.
std::string cluster_text(const client::ClusterDescription& cluster, bool shards);

/// Formats the output of `segue status --json`.
std::string cluster_json(const client::ClusterDescription& cluster);

/// These functions return the output of `segue node list` and `segue shard list`.
std::string nodes_text(const client::ClusterDescription& cluster);
std::string nodes_json(const client::ClusterDescription& cluster);
std::string shards_text(const client::ClusterDescription& cluster);
std::string shards_json(const client::ClusterDescription& cluster);

/// Returns the node with `id`, or null. The result points into `cluster`.
const client::NodeDescription* find_node(const client::ClusterDescription& cluster,
                                         const std::string& id);
/// Returns the number of replicated shards that still need `node`.
std::size_t replicas_on(const client::ClusterDescription& cluster, const std::string& node);
/// Returns true if `node` has finished draining and can be removed.
bool is_drained(const client::ClusterDescription& cluster, const client::NodeDescription& node);

}  // namespace segue::cli
