#include "common/config/server_startup.h"

#include <fmt/core.h>

#include "common/config/config_security.h"

namespace segue {

Status check_server_arguments(const ServerArguments& arguments) {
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
  if (const Status closed = check_exposure(*config); !closed) {
    return Status(closed.code(), fmt::format("{}: {}", arguments.config, closed.message()));
  }
  SEGUE_RETURN_IF_ERROR(load_cluster_keys(config->security));
  if (role == ServerRole::kRouter) SEGUE_RETURN_IF_ERROR(load_router_keys(config->security));
  const std::string& id = arguments.id;
  if (id.empty()) return config;
  const bool is_node = role == ServerRole::kNode;
  if (is_node ? config->find_node(id) != nullptr : config->find_router(id) != nullptr) {
    return config;
  }
  return Status(Code::kInvalidConfig,
                fmt::format("{}: there is no {} '{}'; valid ids are {}", arguments.config,
                            is_node ? "node" : "router", id,
                            is_node ? config->node_ids() : config->router_ids()));
}

Logger make_server_logger(const ClusterConfig& config, const ServerArguments& arguments,
                          const Clock& clock) {
  const std::string& level =
      arguments.log_level.empty() ? config.logging.level : arguments.log_level;
  Logger::Options options;
  options.level = log_level_from_name(level).value_or(LogLevel::kInfo);
  const LogFormat format = config.logging.format == "json" ? LogFormat::kJson : LogFormat::kText;
  return Logger(stderr_log_sink(format), clock, options);
}

}  // namespace segue
