#pragma once

// Describes and controls the machine that this process runs on, as the Debian package lays it out.

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"

namespace segue::cli {

inline constexpr const char* kConfigDirectory = "/etc/segue";
/// A copy of the last bundle, which shows which files the operator has edited since.
inline constexpr const char* kInstalledBundle = "installed.bundle";
inline std::string installed_path(const std::string& name) {
  return kConfigDirectory + ("/" + name);
}

using Variables = std::map<std::string, std::string>;
/// Returns the variables of a systemd EnvironmentFile, of which it reads the lines NAME=VALUE.
Variables read_variables(const std::string& path);
/// Returns the environment variables that the package's files give to routers and nodes.
Variables service_variables();

struct ServiceUser {
  uid_t uid;
  gid_t gid;
};
/// Gives this process the working directory and the environment variables of the services, and
/// returns their user. Requires that no other thread runs. Fails unless the caller is root and the
/// package is installed.
Result<ServiceUser> enter_service_environment();

/// Gives root only the rights of the services' user while it exists. That user could otherwise
/// plant symbolic links in its own directories, and have root move or delete files anywhere.
class AsServiceUser {
 public:
  explicit AsServiceUser(const ServiceUser& user);
  ~AsServiceUser();
  AsServiceUser(const AsServiceUser&) = delete;
  AsServiceUser& operator=(const AsServiceUser&) = delete;
};

/// Runs systemctl, which prints its own errors.
Status systemctl(std::vector<std::string> arguments);

/// Returns true if `host` resolves to an address of this machine.
bool is_own_host(const std::string& host);

/// Returns the TCP ports of a router or node, its own endpoint's first. Does not include port 0.
std::vector<std::string> listen_ports(const RouterConfig& router);
std::vector<std::string> listen_ports(const NodeConfig& node);

/// Returns RESOURCE_ERROR, with the remedy, if another user than `uid` listens on the TCP `port`.
/// Otherwise returns whether `uid` listens there.
Result<bool> check_port(const std::string& port, uid_t uid);

/// Returns the paths of the keys, certificates and definitions files that `config` names.
std::vector<std::string> configured_files(const ClusterConfig& config);

}  // namespace segue::cli
