#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "common/config/server_startup.h"
#include "common/process/logging.h"

namespace segue {

/// The result of applying an edited configuration to a running server.
struct ReloadPlan {
  /// The running configuration, with the new values of the keys that can be reloaded.
  ClusterConfig config;
  /// The keys that take a new value, and the changed keys that keep their old value.
  std::vector<std::string> applied = {};
  std::vector<std::string> need_restart = {};
  /// If not empty, why no part of the edit may be applied.
  std::string refusal = {};
};

/// Decides which settings of `edited` the server `id` takes over. `at_start` holds the limits that
/// the server started with. The entries of other routers and nodes are ignored, except for their
/// zones. A router ignores the replication settings. An empty `id` stands for a process that runs
/// the only router and the only node.
ReloadPlan plan_reload(const ClusterConfig& running, ClusterConfig edited,
                       const LimitsConfig& at_start, const std::string& id);

/// Reloads a server's configuration on SIGHUP. See docs/reference/configuration.md. Must be used on
/// the only thread that reads the configuration's reloadable settings.
class ConfigReloader {
 public:
  /// Passes new settings to the parts of a server. On error, it must have changed nothing.
  using Apply = std::function<Status(const ClusterConfig&)>;

  /// Keeps SIGHUP pending until poll(). Call it before the first thread starts.
  static void block_signal();

  /// The references must outlive this object.
  ConfigReloader(ServerRole role, const ServerArguments& arguments, ClusterConfig& config,
                 Logger& log)
      : role_(role), arguments_(arguments), config_(config), at_start_(config.limits), log_(log) {}

  /// If SIGHUP has arrived, reads the files and calls `apply`. Then updates the configuration in
  /// place, sets the log level and logs the outcome. Changes nothing if a step fails.
  void poll(const Apply& apply);

 private:
  Status reload(const Apply& apply);

  const ServerRole role_;
  const ServerArguments& arguments_;
  ClusterConfig& config_;
  const LimitsConfig at_start_;
  Logger& log_;
};

}  // namespace segue
