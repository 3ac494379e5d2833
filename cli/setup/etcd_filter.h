#pragma once

// Restricts the addresses that can reach Segue's own etcd, with the IP address filter of systemd.
// See IPAddressAllow in systemd.resource-control(5).

#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "common/text/ip_address.h"

namespace segue::cli {

/// Parses addresses and CIDR ranges that are separated by white space. Returns INVALID_CONFIG for
/// any other word.
Result<std::vector<IpNetwork>> parse_networks(const std::string& text);

/// Returns PRECONDITION_FAILED if `networks` would keep a node from reaching etcd. Resolves names.
Status check_etcd_networks(const ClusterConfig& config, const std::string& networks);

/// Makes segue-etcd admit only `networks`, loopback and this machine's name servers, or everything
/// if `networks` is empty. A running member is affected at once. Requires root.
Status install_etcd_filter(const std::string& networks);
bool has_etcd_filter();

/// Returns true if one TLS handshake without a valid certificate can crash this etcd program. That
/// is CVE-2024-24783, in Go before 1.21.8 and in Go 1.22.0.
bool has_handshake_fault(const std::string& program);

}  // namespace segue::cli
