#include "common/config/server_startup.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdint>
#include <vector>

#include "common/config/config_security.h"
#include "common/process/cgroup.h"

namespace segue {

/// Replaces each `memory_limit: auto` with a size. A fifth of the cgroup's limit is left for the
/// kernel, which charges socket buffers and cached files to the cgroup.
template <typename Server>
static void resolve_auto_memory(std::vector<Server>& servers) {
  for (Server& server : servers) {
    if (server.memory_limit != kAutoMemoryLimit) continue;
    const auto cgroup = cgroup_memory_limit();
    server.memory_limit =
        cgroup ? std::max<std::uint64_t>(*cgroup / 5 * 4, 64 << 20) : Server().memory_limit;
  }
}

Status check_server_arguments(const ServerArguments& arguments) {
  if (arguments.config.empty())
    return Status(Code::kInvalidConfig, "--config is required; see --help");
  if (arguments.id.empty() && !arguments.check) {
    return Status(Code::kInvalidConfig,
                  "--id is required: specify this server's id from the configuration file");
  }
  if (arguments.log_level.empty() || log_level_from_name(arguments.log_level)) return {};
  return Status(
      Code::kInvalidConfig,
      fmt::format("--log-level is '{}'; it must be trace, debug, info, warn, error or off",
                  arguments.log_level));
}

Result<ClusterConfig> load_server_config(ServerRole role, const ServerArguments& arguments) {
  Result<ClusterConfig> config = load_cluster_config(arguments.config, process_environment());
  if (!config) return config;
  // The Debian package provides a key in this way, because it may not edit the operator's file.
  const std::string default_key = process_environment()("SEGUE_CLUSTER_KEY_FILE").value_or("");
  if (config->security.cluster_key_files.empty() && !default_key.empty())
    config->security.cluster_key_files = {default_key};
  if (const Status closed = check_exposure(*config); !closed) {
    return Status(closed.code(), fmt::format("{}: {}", arguments.config, closed.message()));
  }
  SEGUE_RETURN_IF_ERROR(load_cluster_keys(config->security));
  if (role == ServerRole::kRouter) SEGUE_RETURN_IF_ERROR(load_router_keys(config->security));
  if (role == ServerRole::kNode) SEGUE_RETURN_IF_ERROR(check_etcd_files(config->replication.etcd));
  const std::string& id = arguments.id;
  if (id.empty()) return config;
  resolve_auto_memory(config->nodes);
  resolve_auto_memory(config->routers);
  const bool is_node = role == ServerRole::kNode;
  if (is_node ? config->find_node(id) != nullptr : config->find_router(id) != nullptr) {
    return config;
  }
  return Status(Code::kInvalidConfig,
                fmt::format("{}: there is no {} '{}'; valid ids are {}", arguments.config,
                            is_node ? "node" : "router", id,
                            is_node ? config->node_ids() : config->router_ids()));
}

LogLevel server_log_level(const ClusterConfig& config, const ServerArguments& arguments) {
  const std::string& level =
      arguments.log_level.empty() ? config.logging.level : arguments.log_level;
  return log_level_from_name(level).value_or(LogLevel::kInfo);
}

Logger make_server_logger(const ClusterConfig& config, const ServerArguments& arguments,
                          const Clock& clock) {
  Logger::Options options;
  options.level = server_log_level(config, arguments);
  const LogFormat format = config.logging.format == "json" ? LogFormat::kJson : LogFormat::kText;
  return Logger(stderr_log_sink(format), clock, options);
}

}  // namespace segue
