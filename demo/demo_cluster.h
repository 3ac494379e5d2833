#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "client/cli/local_cluster/local_cluster.h"
#include "segue/client.h"

namespace segue::demo {

/// A temporary directory that is deleted on destruction unless keep() was called.
class DemoDirectory {
 public:
  static Result<std::unique_ptr<DemoDirectory>> make();
  ~DemoDirectory();
  DemoDirectory(const DemoDirectory&) = delete;
  DemoDirectory& operator=(const DemoDirectory&) = delete;

  const std::string& path() const { return path_; }
  void keep() { kept_ = true; }

 private:
  explicit DemoDirectory(std::string path) : path_(std::move(path)) {}

  std::string path_;
  bool kept_ = false;
};

/// Runs router r1 and, initially, nodes n1, n2 and n3 in one directory, which must outlive this
/// object. Never restarts a process automatically. Not thread-safe.
class DemoCluster {
 public:
  static constexpr const char* kRouter = "r1";

  /// Writes the configuration and starts all processes from the directory `binaries`.
  static Result<std::unique_ptr<DemoCluster>> start(const std::string& directory,
                                                    const std::string& binaries);

  const std::string& router_endpoint() const { return router_endpoint_; }
  std::vector<std::string> node_ids() const;
  /// Returns the directory that contains each process's <id>.log.
  const std::string& log_directory() const { return log_directory_; }

  /// Configures and starts `count` more nodes. Returns their endpoints by id.
  Result<std::map<std::string, std::string>> start_new_nodes(std::uint32_t count);
  /// Sends SIGKILL and waits for the process to exit.
  Status kill(const std::string& id);
  /// Sends SIGTERM and waits for the process to exit.
  Status terminate(const std::string& id);
  Status start_again(const std::string& id);
  /// Describes each process that exited unexpectedly, including its last log lines.
  std::vector<std::string> unexpected_deaths();
  /// Stops all processes. Returns false if any had to be killed.
  bool stop();

  /// Returns true if all nodes and shards are available. Blocks for up to a second.
  static bool is_healthy(client::Connection& connection);
  /// Returns true if the router reports `node` as disconnected. Blocks for up to a second.
  static bool is_node_down(client::Connection& connection, const std::string& node);

 private:
  DemoCluster(const ClusterConfig& config, cli::LocalCluster::Options options);

  std::string router_endpoint_;
  std::string log_directory_;
  std::string directory_;
  cli::LocalCluster processes_;
};

}  // namespace segue::demo
