#pragma once

#include <string>

#include "segue/v1/client.pb.h"

namespace segue::cli {

/// The health of one router or node.
struct MemberHealth {
  bool known = false;  // true if the cluster has a router or node with the requested id
  /// For a router, true if the CLI is connected to it. For a node, true if the CLI's router is
  /// connected to it.
  bool up = false;
  std::string text;  // a one-line description
};
MemberHealth member_health(const v1::ClusterStatusOk& cluster, const std::string& id);

/// Formats a share of a node's time, such as "42%".
std::string load_text(double load);

/// Returns a clause that says how nodes without shards get some.
std::string filling_advice(const v1::ClusterStatusOk& cluster);

/// Formats the output of `segue status`. `shards` adds a row per shard.
std::string cluster_text(const v1::ClusterStatusOk& cluster, bool shards);

/// Formats the output of `segue status --json`.
std::string cluster_json(const v1::ClusterStatusOk& cluster);

/// These functions return the output of `segue node list` and `segue shard list`.
std::string nodes_text(const v1::ClusterStatusOk& cluster);
std::string nodes_json(const v1::ClusterStatusOk& cluster);
std::string shards_text(const v1::ClusterStatusOk& cluster);

}  // namespace segue::cli
