#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "segue/client.h"
#include "segue/v1/client.pb.h"

namespace segue::cli {

inline constexpr const char* kLocalCertificate = "tls.crt";
inline constexpr const char* kLocalKey = "tls.key";

/// The parameters of a generated configuration for a local cluster.
struct ClusterPlan {
  std::string data_dir;  // must be an absolute path
  std::uint32_t nodes = 3;
  std::string router_endpoint;
  /// The router's addresses, by their configuration key without "_listen".
  std::map<std::string, std::string> listeners = {};
  bool tls = false;  // true if the data directory has kLocalCertificate and kLocalKey
  /// If set, the router serves metrics on this loopback port, and node nK on this port plus K. Any
  /// free port replaces 0 and ports that are in use.
  std::optional<std::uint16_t> metrics_port = {};
  std::string etcd_url = {};  // empty for a cluster without replication
  std::uint32_t replicas = 1;
};

/// Generates cluster.yaml for the nodes that have data, plus new nodes up to `plan.nodes`.
///
/// Nodes listen on IPC sockets in the data directory. If that path is too long, they use free
/// loopback ports, which stay reserved until this process exits, and a cluster key.
Result<std::string> cluster_yaml(const ClusterPlan& plan);

/// Creates the key that cluster_yaml() names for `data_dir`, unless it exists or is not needed.
Status create_cluster_key(const std::string& data_dir);

/// Appends new nodes to the generated cluster.yaml in `data_dir` until it has `nodes` that were not
/// removed. Returns the new ids, or PRECONDITION_FAILED if it has more nodes or was not generated.
Result<std::vector<std::string>> grow_cluster_yaml(const std::string& data_dir,
                                                   std::uint32_t nodes);

/// Returns the replication factor in the generated cluster.yaml in `data_dir`, or else that of a
/// backup that was just restored there. Returns nullopt if neither is replicated.
std::optional<std::uint32_t> configured_replicas(const std::string& data_dir);

/// Returns tcp://127.0.0.1:5680, or an endpoint with a free port if 5680 is in use. That free port
/// stays reserved until this process exits.
std::string free_router_endpoint();

/// Returns 127.0.0.1:`port`, or 127.0.0.1:0 (any free port) if `port` is in use.
std::string free_listen_address(std::uint16_t port);

/// Returns the nodes n1, n2, ... that have run in `data_dir` and were not removed, in order.
std::vector<std::string> nodes_with_data(const std::string& data_dir);

/// Returns true if the node has recorded its removal from the cluster.
bool was_removed(const NodeConfig& node);

/// Returns the ids of the nodes that own no shards.
std::vector<std::string> nodes_without_shards(const v1::ClusterStatusOk& cluster);

}  // namespace segue::cli
