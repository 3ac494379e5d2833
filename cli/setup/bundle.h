#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "common/base/status.h"
#include "common/text/host_port.h"

namespace segue::cli {

// The names of a bundle's files, apart from those that the operator adds to the configuration.
inline constexpr const char* kConfigFile = "cluster.yaml";
inline constexpr const char* kAuthorityFile = "cluster-ca.crt";
/// A machine's certificate and key. They share a file, so that a renewal replaces both at once.
inline constexpr const char* kMachineFile = "machine.pem";
inline constexpr const char* kLoginFile = "cli.json";
/// The administrator's password. The services get only its hash, through their environment.
inline constexpr const char* kPasswordFile = "admin-password";
/// The environment of the router and the node, and that of the etcd member if there is one.
inline constexpr const char* kEnvironmentFile = "environment";
inline constexpr const char* kEtcdFile = "etcd.env";
/// The networks that may reach etcd, separated by white space. Without this file, all may.
inline constexpr const char* kEtcdNetworksFile = "etcd-networks";

/// The ports of Segue's own etcd. Debian's etcd service has 2379 and 2380.
inline constexpr const char* kEtcdClientPort = "7379";
inline constexpr const char* kEtcdPeerPort = "7380";

/// Everything that one machine needs to take part in a cluster. It is stored as one JSON file,
/// which `segue cluster init` writes and `segue cluster install` reads.
struct Bundle {
  std::string host;
  std::string node;
  std::string router;  // empty if the machine has none
  /// The ids of the nodes and routers whose machines have left the cluster.
  std::set<std::string> retired;
  std::map<std::string, std::string> files;  // the content of each file in /etc/segue
  std::int64_t changed_ms = 0;               // when the content last changed, in Unix milliseconds

  /// Returns INVALID_CONFIG if the file is not an intact bundle, and IO_ERROR if it is unreadable.
  static Result<Bundle> read(const std::string& path);
  std::string serialize() const;
  /// Returns a file's content, or an empty string if the bundle has no such file.
  std::string file(const std::string& name) const;
};

}  // namespace segue::cli
