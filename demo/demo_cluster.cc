#include "demo/demo_cluster.h"

#include <fmt/core.h>
#include <signal.h>
#include <stdlib.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "client/cli/local_cluster/cluster_plan.h"

namespace segue::demo {

namespace {

constexpr std::chrono::seconds kEndTimeout{20};
constexpr std::size_t kLogLines = 10;
// A Unix socket's path must fit in sockaddr_un::sun_path, which holds 108 bytes including the NUL.
constexpr std::size_t kLongestSocketPath = 100;

Status write_file(const std::string& path, const std::string& text) {
  std::ofstream file(path, std::ios::binary | std::ios::trunc);
  file << text;
  file.close();
  return file ? Status::ok() : Status(Code::kIoError, "cannot write " + path);
}

}  // namespace

Result<std::unique_ptr<DemoDirectory>> DemoDirectory::make() {
  std::error_code error;
  const std::filesystem::path base = std::filesystem::temp_directory_path(error);
  std::string path = ((error ? "/tmp" : base) / "segue-demo.XXXXXX").string();
  if (::mkdtemp(path.data()) == nullptr) {
    return Status(Code::kIoError,
                  fmt::format("cannot create directory {}: {}; set TMPDIR to use another location",
                              path, std::strerror(errno)));
  }
  return std::unique_ptr<DemoDirectory>(new DemoDirectory(std::move(path)));
}

DemoDirectory::~DemoDirectory() {
  if (kept_) return;
  std::error_code ignored;
  std::filesystem::remove_all(path_, ignored);
}

Result<std::unique_ptr<DemoCluster>> DemoCluster::start(const std::string& directory,
                                                        const std::string& binaries) {
  cli::ClusterPlan plan;
  plan.data_dir = directory;
  const std::string socket = directory + "/r1.sock";
  plan.router_endpoint =
      socket.size() <= kLongestSocketPath ? "ipc://" + socket : cli::free_router_endpoint();
  const Result<std::string> yaml = cli::cluster_yaml(plan);
  if (!yaml) return yaml.status();
  SEGUE_RETURN_IF_ERROR(cli::create_cluster_key(directory));
  const std::string config_path = directory + "/cluster.yaml";
  SEGUE_RETURN_IF_ERROR(write_file(config_path, *yaml));
  const Result<ClusterConfig> config = load_cluster_config(config_path, process_environment());
  if (!config) return config.status();
  const std::string logs = directory + "/logs";
  std::error_code error;
  std::filesystem::create_directories(logs, error);
  if (error)
    return Status(Code::kIoError, fmt::format("cannot create {}: {}", logs, error.message()));
  std::unique_ptr<DemoCluster> cluster(
      new DemoCluster(*config, {config_path, binaries, logs, /*restart=*/false}));
  SEGUE_RETURN_IF_ERROR(cluster->processes_.start());
  return cluster;
}

DemoCluster::DemoCluster(const ClusterConfig& config, cli::LocalCluster::Options options)
    : router_endpoint_(config.routers.front().endpoint),
      log_directory_(options.log_directory),
      directory_(config.storage.data_dir),
      processes_(config, std::move(options)) {}

std::vector<std::string> DemoCluster::node_ids() const {
  std::vector<std::string> ids;
  for (const cli::LocalCluster::Member& member : processes_.members()) {
    if (!member.is_router) ids.push_back(member.id);
  }
  return ids;
}

Result<std::map<std::string, std::string>> DemoCluster::start_new_nodes(std::uint32_t count) {
  const auto ids =
      cli::grow_cluster_yaml(directory_, static_cast<std::uint32_t>(node_ids().size()) + count);
  if (!ids) return ids.status();
  const auto config = load_cluster_config(directory_ + "/cluster.yaml", process_environment());
  if (!config) return config.status();
  processes_.extend(*config);
  std::map<std::string, std::string> endpoints;
  for (const std::string& id : *ids) {
    SEGUE_RETURN_IF_ERROR(processes_.start_again(id));
    endpoints[id] = config->find_node(id)->endpoint;
  }
  return endpoints;
}

Status DemoCluster::kill(const std::string& id) {
  return processes_.end(id, SIGKILL, kEndTimeout);
}

Status DemoCluster::terminate(const std::string& id) {
  return processes_.end(id, SIGTERM, kEndTimeout);
}

Status DemoCluster::start_again(const std::string& id) {
  return processes_.start_again(id);
}

std::vector<std::string> DemoCluster::unexpected_deaths() {
  std::vector<std::string> deaths;
  for (const cli::LocalCluster::Event& event : processes_.poll(SystemClock().now())) {
    if (event.kind == cli::LocalCluster::Event::Kind::kRemoved) continue;
    deaths.push_back(fmt::format("{}; last log lines:\n{}", event.text,
                                 processes_.log_tail(event.id, kLogLines)));
  }
  return deaths;
}

bool DemoCluster::stop() {
  return processes_.stop(kEndTimeout);
}

bool DemoCluster::is_healthy(client::Connection& connection) {
  connection.admin().set_timeout(std::chrono::seconds(1));
  const auto status = connection.admin().cluster_status();
  if (!status || !status->catalog_available) return false;
  return std::all_of(status->nodes.begin(), status->nodes.end(),
                     [](const client::NodeDescription& node) { return node.connected; }) &&
         std::all_of(status->shards.begin(), status->shards.end(),
                     [](const client::ShardDescription& shard) { return shard.available; });
}

bool DemoCluster::is_node_down(client::Connection& connection, const std::string& node) {
  connection.admin().set_timeout(std::chrono::seconds(1));
  const auto status = connection.admin().cluster_status();
  return status && std::any_of(status->nodes.begin(), status->nodes.end(),
                               [&](const client::NodeDescription& description) {
                                 return description.id == node && !description.connected;
                               });
}

}  // namespace segue::demo
