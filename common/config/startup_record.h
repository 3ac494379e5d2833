#pragma once

#include <optional>
#include <string>

#include "common/config/config.h"
#include "common/config/server_startup.h"

namespace segue {

/// The configuration with which a running server started. The server keeps it in a file in memory,
/// which disappears with the process, and which only the same user can read.
struct StartupRecord {
  std::string id;  // empty for segue-server
  std::string path;
  std::string definitions;  // see definitions_digest()
  std::string text;

  /// Publishes this process's record. Ignores failures, which only hide it from `segue doctor`.
  static void publish(const ServerArguments& arguments, const ClusterConfig& config);
  /// Returns the record of a process, or nullopt if it has none that the caller may read.
  static std::optional<StartupRecord> read(const std::string& pid);
};

/// Returns a value that changes with the content of the definitions files that `config` names.
std::string definitions_digest(const ClusterConfig& config);

}  // namespace segue
