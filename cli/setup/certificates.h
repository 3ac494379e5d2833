#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::cli {

/// An X.509 certificate and its private key, both in PEM format.
struct Credentials {
  std::string certificate;
  std::string key;
};

/// Creates a self-signed certificate authority. It is valid for a century, because etcd and most
/// clients read their authorities only at startup, so that a renewal would need restarts.
Credentials create_authority(std::string_view cluster);

/// Creates a P-256 key, and a certificate with which `hosts` and 127.0.0.1 act as TLS server and
/// client. `authority` signs it; if that is null, it is self-signed. A host is an IP address, or a
/// DNS name that may start with "*.". Returns INVALID_CONFIG if a host or `authority` is invalid.
Result<Credentials> issue_certificate(const std::vector<std::string>& hosts,
                                      std::chrono::days validity, const Credentials* authority);

}  // namespace segue::cli
