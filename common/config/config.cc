#include "common/config/config.h"

#include <fmt/format.h>
#include <algorithm>
#include <filesystem>

#include "common/config/config_problems.h"
#include "common/config/config_reader.h"
#include "common/config/config_tree.h"
#include "common/process/regular_file.h"

namespace segue {
namespace {

template <typename Process>
const Process* find_by_id(const std::vector<Process>& processes, std::string_view id) {
  const auto found = std::find_if(processes.begin(), processes.end(),
                                  [id](const Process& process) { return process.id == id; });
  return found == processes.end() ? nullptr : &*found;
}

template <typename Process>
std::string join_ids(const std::vector<Process>& processes) {
  std::string ids;
  for (const Process& process : processes) ids += (ids.empty() ? "" : ", ") + process.id;
  return ids;
}

std::string join_path(const std::string& directory, const std::string& name) {
  return directory.ends_with('/') ? directory + name : fmt::format("{}/{}", directory, name);
}

/// Fills in defaults that depend on other keys. Also resolves the paths of definitions and key
/// files against the configuration file's directory.
void derive(const ConfigReader& reader, std::string_view file_name, ClusterConfig& config) {
  const std::filesystem::path directory = std::filesystem::path(file_name).parent_path();
  const auto resolve = [&](std::string& path) {
    if (!path.empty()) path = (directory / path).string();
  };
  std::ranges::for_each(config.definitions, resolve);
  std::ranges::for_each(config.security.cluster_key_files, resolve);
  resolve(config.security.router_key_file);
  resolve(config.tls.certificate_file);
  resolve(config.tls.key_file);
  resolve(config.tls.client_ca_file);
  resolve(config.oauth.keys_file);
  resolve(config.oauth.ca_file);
  resolve(config.security.client_keys_file);
  ReplicationConfig& replication = config.replication;
  resolve(replication.etcd.ca_file);
  resolve(replication.etcd.certificate_file);
  resolve(replication.etcd.key_file);
  replication.is_factor_stated = reader.has("replication.factor");
  if (!reader.has("replication.min_in_sync")) replication.min_in_sync = replication.factor / 2 + 1;
  config.durability.sync = config.durability.interval.count() == 0;
  // Unlike a node, a router cannot move messages to disk, so it does not inherit a tiny limit.
  constexpr std::uint64_t kMinInheritedLimit = 256 << 20;
  for (std::size_t i = 0; i < config.routers.size(); ++i) {
    RouterConfig& router = config.routers[i];
    if (!reader.has(fmt::format("routers[{}].memory_limit", i))) {
      router.memory_limit = std::max(config.memory_limit, kMinInheritedLimit);
    }
    if (router.listen.empty()) router.listen = router.endpoint;
  }
  for (std::size_t i = 0; i < config.nodes.size(); ++i) {
    NodeConfig& node = config.nodes[i];
    if (node.listen.empty()) node.listen = node.endpoint;
    if (node.data_dir.empty()) node.data_dir = join_path(config.storage.data_dir, node.id);
    if (!reader.has(fmt::format("nodes[{}].memory_limit", i))) {
      node.memory_limit = config.memory_limit;
    }
  }
  if (config.catalog_leader.empty()) config.catalog_leader = config.nodes.front().id;
}

}  // namespace

std::string NodeConfig::marker_path(std::string_view name) const {
  std::filesystem::path directory = std::filesystem::absolute(data_dir).lexically_normal();
  if (!directory.has_filename()) directory = directory.parent_path();
  return fmt::format("{}.{}", directory.string(), name);
}

const RouterConfig* ClusterConfig::find_router(std::string_view id) const {
  return find_by_id(routers, id);
}

const NodeConfig* ClusterConfig::find_node(std::string_view id) const {
  return find_by_id(nodes, id);
}

std::string ClusterConfig::router_ids() const {
  return join_ids(routers);
}

std::string ClusterConfig::node_ids() const {
  return join_ids(nodes);
}

std::string ClusterConfig::summary() const {
  const auto counted = [](std::size_t number, const char* noun) {
    return fmt::format(", {} {}{}", number, noun, number == 1 ? "" : "s");
  };
  return fmt::format("cluster '{}'{}{}{}", cluster, counted(routers.size(), "router"),
                     counted(nodes.size(), "node"), counted(shards, "shard"));
}

Result<ClusterConfig> parse_cluster_config(std::string_view text, std::string_view file_name,
                                           const EnvironmentLookup& environment) {
  if (text.size() > kMaxConfigBytes) {
    return Status(Code::kInvalidConfig,
                  fmt::format("{}: expected at most {} bytes of configuration, found more",
                              file_name, kMaxConfigBytes));
  }
  ConfigProblems problems(file_name);
  const std::optional<ConfigNode> tree = parse_config_tree(text, problems);
  if (!tree) return problems.to_status();
  ConfigReader reader(environment, problems);
  reader.read(*tree);
  if (!reader.has("memory_limit") && environment("SEGUE_CONTAINER")) {
    reader.config().memory_limit = kAutoMemoryLimit;
  }
  check_combinations(reader, reader.config(), problems);
  if (!problems.empty()) return problems.to_status();
  derive(reader, file_name, reader.config());
  return std::move(reader.config());
}

Result<ClusterConfig> load_cluster_config(const std::string& path,
                                          const EnvironmentLookup& environment) {
  const Result<std::string> text = read_regular_file(path, kMaxConfigBytes);
  if (text) return parse_cluster_config(*text, path, environment);
  return Status(text.status().code(), fmt::format("cannot read the configuration '{}': {}", path,
                                                  text.status().message()));
}

}  // namespace segue
