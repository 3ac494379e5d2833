#include "cli/setup/running_servers.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>

#include "cli/setup/bundle.h"
#include "common/config/config_reloader.h"
#include "common/process/regular_file.h"

namespace segue::cli {

namespace {

using RestartReasons = std::set<std::string>;

/// Returns the ids of the processes whose program has a name that starts with `prefix`.
std::vector<std::string> processes_named(std::string_view prefix) {
  std::vector<std::string> pids;
  std::error_code ignored;
  for (const auto& process : std::filesystem::directory_iterator("/proc", ignored)) {
    std::string name;
    std::ifstream(process.path() / "comm") >> name;
    if (name.starts_with(prefix)) pids.push_back(process.path().filename());
  }
  return pids;
}

Variables variables_of(const std::string& pid) {
  Variables variables;
  std::ifstream file("/proc/" + pid + "/environ");
  for (std::string name, value; std::getline(std::getline(file, name, '='), value, '\0');)
    variables[name] = value;
  return variables;
}

/// Returns true if the process's program file has been replaced by one with other content.
bool has_old_program(const std::string& pid) {
  constexpr std::string_view kDeleted = " (deleted)";
  constexpr std::size_t kMaxProgramBytes = 1 << 30;
  const std::string link = "/proc/" + pid + "/exe";
  std::error_code ignored;
  const std::string path = std::filesystem::read_symlink(link, ignored);
  if (!path.ends_with(kDeleted)) return false;
  const Result<std::string> running = read_regular_file(link, kMaxProgramBytes);
  const Result<std::string> installed =
      read_regular_file(path.substr(0, path.size() - kDeleted.size()), kMaxProgramBytes);
  return running && installed && *running != *installed;
}

Result<ClusterConfig> parse_as_server(const std::string& text, const std::string& path,
                                      const Variables& variables) {
  const auto lookup = [&](std::string_view name) {
    const auto found = variables.find(std::string(name));
    return found == variables.end() ? std::nullopt : std::optional(found->second);
  };
  Result<ClusterConfig> config = parse_cluster_config(text, path, lookup);
  if (config) use_default_cluster_key(config->security, lookup);
  return config;
}

ReloadPlan compare_settings(const ClusterConfig& from, ClusterConfig to, const std::string& id) {
  // This key is only the default of each member's own limit.
  to.memory_limit = from.memory_limit;
  // Removing the first node changes this key's default, which no running server needs to know.
  if (to.find_node(from.catalog_leader) == nullptr) to.catalog_leader = from.catalog_leader;
  return plan_reload(from, std::move(to), from.limits, id);
}

RestartReasons settings_to_restart_for(const RunningServer& server, Variables next_variables) {
  const StartupRecord& record = server.record;
  const Result<std::string> text = read_regular_file(record.path, kMaxConfigBytes);
  if (!text) return {};
  const Variables variables = variables_of(server.pid);
  next_variables.insert(variables.begin(), variables.end());
  const Result<ClusterConfig> started = parse_as_server(record.text, record.path, variables);
  const Result<ClusterConfig> reloaded = parse_as_server(*text, record.path, variables);
  const Result<ClusterConfig> restarted = parse_as_server(*text, record.path, next_variables);
  if (!started || !restarted) return {};
  if (!reloaded) return {"new environment variables"};
  const ReloadPlan edits = compare_settings(*started, *reloaded, record.id);
  // A reload does not read the environment, so even reloadable keys keep a variable's old value.
  const ReloadPlan unseen = compare_settings(*reloaded, *restarted, record.id);
  RestartReasons keys;
  for (const auto* list : {&edits.need_restart, &unseen.need_restart, &unseen.applied})
    keys.insert(list->begin(), list->end());
  if (!started->find_router(record.id) && definitions_digest(*restarted) != record.definitions)
    keys.insert("definitions");
  return keys;
}

}  // namespace

std::vector<RunningServer> running_servers(const std::string& config_path) {
  std::vector<RunningServer> servers;
  for (const std::string& pid : processes_named("segue-")) {
    const std::optional<StartupRecord> record = StartupRecord::read(pid);
    // In a container, the same path may name another file.
    std::error_code ignored;
    if (record &&
        std::filesystem::equivalent("/proc/" + pid + "/root" + record->path, config_path, ignored))
      servers.push_back({pid, *record});
  }
  return servers;
}

std::string pending_restarts(const std::string& config_path, const Variables& variables) {
  std::set<std::string> clauses;
  const auto add = [&](const std::string& name, const std::string& pid, RestartReasons reasons) {
    if (has_old_program(pid)) reasons.insert("the installed version");
    if (!reasons.empty())
      clauses.insert(fmt::format("{} needs a restart for {}", name, fmt::join(reasons, ", ")));
  };
  for (const RunningServer& server : running_servers(config_path)) {
    add(server.record.id.empty() ? "segue-server" : server.record.id, server.pid,
        settings_to_restart_for(server, variables));
  }
  Variables etcd;
  if (config_path == installed_path(kConfigFile)) etcd = read_variables(installed_path(kEtcdFile));
  // etcd reads these only when it has no data yet.
  std::erase_if(etcd, [](const auto& entry) { return entry.first.starts_with("ETCD_INITIAL_"); });
  for (const std::string& pid : processes_named("etcd")) {
    Variables running = variables_of(pid);
    if (etcd.empty() || running["ETCD_DATA_DIR"] != etcd["ETCD_DATA_DIR"]) continue;
    add("segue-etcd", pid,
        std::ranges::includes(running, etcd) ? RestartReasons() : RestartReasons{kEtcdFile});
  }
  return fmt::to_string(fmt::join(clauses, "; "));
}

}  // namespace segue::cli
