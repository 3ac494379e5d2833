#pragma once

// Inspects the calling user's running servers through /proc, which needs no login and no port.

#include <string>
#include <vector>

#include "cli/setup/machine.h"
#include "common/config/startup_record.h"

namespace segue::cli {

inline constexpr const char* kRestartAdvice =
    "run `sudo systemctl restart segue.target`, on one machine at a time; see "
    "docs/how-to/restart-and-upgrade.md";

struct RunningServer {
  std::string pid;
  StartupRecord record;
};

/// Returns the servers that were started with this configuration file.
std::vector<RunningServer> running_servers(const std::string& config_path);

/// Returns a sentence that names each of these servers that needs a restart, with the settings that
/// a reload cannot apply. A replaced program counts too, and so does the package's etcd member.
/// Returns an empty string if none needs one. A restart would set the environment `variables`.
std::string pending_restarts(const std::string& config_path, const Variables& variables);

}  // namespace segue::cli
