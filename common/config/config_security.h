#pragma once

#include "common/base/status.h"
#include "common/config/config.h"

namespace segue {

/// Returns INVALID_CONFIG if any router or node would listen beyond loopback without its key and
/// required logins, unless security.insecure is set.
Status check_exposure(const ClusterConfig& config);

/// Fills `security.cluster_keys` from the configured files, if any.
Status load_cluster_keys(SecurityConfig& security);

/// Fills `security.router_keys` from the configured files, if any.
Status load_router_keys(SecurityConfig& security);

/// Returns INVALID_CONFIG if a certificate or key file for etcd is unreadable or not in PEM format.
Status check_etcd_files(const EtcdConfig& etcd);

}  // namespace segue
