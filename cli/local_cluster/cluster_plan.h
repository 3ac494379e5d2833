#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "segue/client.h"

namespace segue::cli {

/// The parameters of a generated configuration for a local cluster.
struct ClusterPlan {
  std::string data_dir;  // must be an absolute path
  std::uint32_t nodes = 3;
  std::string router_endpoint;
  std::string durability = "sync";  // "sync", or the fsync interval in milliseconds
};

/// Generates cluster.yaml. Nodes listen on IPC sockets in the data directory. If that path is too
/// long, they use free loopback ports, which another process could take before the nodes bind them.
Result<std::string> cluster_yaml(const ClusterPlan& plan);

/// Returns tcp://127.0.0.1:5680, or an endpoint with a free port if 5680 is in use.
std::string free_router_endpoint();

/// Counts the consecutive node directories n1, n2, ... in `data_dir`.
std::uint32_t nodes_with_data(const std::string& data_dir);

/// Returns the ids of the nodes that own no shards.
std::vector<std::string> nodes_without_shards(const client::ClusterDescription& cluster);

}  // namespace segue::cli
