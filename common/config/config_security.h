#pragma once

#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "common/process/logging.h"

namespace segue {

/// Returns INVALID_CONFIG if any router or node would listen beyond loopback without its key and
/// required logins, or if etcd's password would leave the machine unencrypted. security.insecure
/// allows both.
Status check_exposure(const ClusterConfig& config);

/// A way to log in from another machine, or from any web page, without knowing a secret.
struct OpenLogin {
  std::string problem;
  std::string advice;
};
/// Returns the ways that the configuration allows at the router's listeners.
std::vector<OpenLogin> logins_without_secret(const ClusterConfig& config,
                                             const RouterConfig& router);

/// Logs a warning if neither a key nor file permissions protect the port of some node. Call it once
/// the cluster has users, because such a port bypasses their logins.
void warn_of_open_node_ports(const ClusterConfig& config, Logger& log);

/// Fills `security.cluster_keys` from the configured files, if any.
Status load_cluster_keys(SecurityConfig& security);

/// Fills `security.router_keys` from the configured files, if any.
Status load_router_keys(SecurityConfig& security);

/// Returns INVALID_CONFIG if a certificate or key file for etcd is unreadable or not in PEM format.
Status check_etcd_files(const EtcdConfig& etcd);

}  // namespace segue
