#pragma once

#include <string>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/config/config.h"
#include "common/process/logging.h"

namespace segue {

enum class ServerRole { kNode, kRouter };

/// The command-line options that segue-node and segue-router share.
struct ServerArguments {
  std::string config;     // path of the cluster's YAML file
  std::string id;         // id of the node or router to run; optional with --check
  std::string log_level;  // overrides logging.level unless empty
  bool check = false;     // validate the configuration and exit
};

/// Returns a usage error if --config or --id is missing, or --log-level is invalid.
Status check_server_arguments(const ServerArguments& arguments);

/// Loads the configuration file and the keys that this role needs. Fails if a listener is
/// unprotected, or if --id is given and names no server of this role.
Result<ClusterConfig> load_server_config(ServerRole role, const ServerArguments& arguments);

/// Returns the level from --log-level, or else from the configuration.
LogLevel server_log_level(const ClusterConfig& config, const ServerArguments& arguments);

/// Returns a logger that writes to standard error. `clock` must outlive it.
Logger make_server_logger(const ClusterConfig& config, const ServerArguments& arguments,
                          const Clock& clock);

}  // namespace segue
