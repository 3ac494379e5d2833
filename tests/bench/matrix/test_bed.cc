#include "tests/bench/matrix/test_bed.h"

#include <fmt/format.h>

#include <filesystem>
#include <fstream>

#include "cli/local_cluster/cluster_plan.h"
#include "common/json/writer/json_output.h"

namespace segue::bench {

ScratchDirectory::ScratchDirectory(std::string path) : path_(std::move(path)) {
  std::error_code error;
  std::filesystem::create_directories(path_, error);
}

ScratchDirectory::~ScratchDirectory() {
  std::error_code error;
  std::filesystem::remove_all(path_, error);
}

TestBed::TestBed(const std::string& directory)
    : scratch_(directory), router_(cli::free_router_endpoint()) {}

Result<std::unique_ptr<TestBed>> TestBed::start(const std::string& directory,
                                                const std::string& binaries,
                                                const std::string& storage) {
  std::unique_ptr<TestBed> bed(new TestBed(directory));
  Result<std::string> yaml = cli::cluster_yaml({directory, 1, bed->router()});
  if (!yaml) return yaml.status();
  SEGUE_RETURN_IF_ERROR(cli::create_cluster_key(directory));
  // The generated `storage` section ends where the routers begin.
  yaml->insert(yaml->find("\nrouters:") + 1, storage);
  SEGUE_RETURN_IF_ERROR(bed->launch(binaries, *yaml));
  return bed;
}

Result<std::unique_ptr<TestBed>> TestBed::start_nodes(const std::string& directory,
                                                      const std::string& binaries,
                                                      std::uint32_t nodes,
                                                      const std::string& storage) {
  std::unique_ptr<TestBed> bed(new TestBed(directory));
  // Each node has its own loopback address, so all can use r1's port number.
  const std::string port = bed->router().substr(bed->router().rfind(':') + 1);
  std::string yaml = fmt::format("cluster: bench\nrouters:\n  - id: r1\n    endpoint: {}\nnodes:\n",
                                 bed->router());
  for (std::uint32_t node = 1; node <= nodes; ++node) {
    yaml += fmt::format("  - id: n{0}\n    endpoint: tcp://127.0.1.{0}:{1}\n", node, port);
  }
  yaml += fmt::format("storage:\n  data_dir: {}\n", json_quoted(directory));
  SEGUE_RETURN_IF_ERROR(bed->launch(binaries, yaml + storage));
  return bed;
}

Status TestBed::launch(const std::string& binaries, const std::string& yaml) {
  const std::string path = directory() + "/cluster.yaml";
  std::ofstream(path, std::ios::binary) << yaml;
  const Result<ClusterConfig> config = load_cluster_config(path, process_environment());
  if (!config) return config.status();
  cluster_ = std::make_unique<cli::LocalCluster>(
      *config, cli::LocalCluster::Options{path, binaries, directory(), false});
  return cluster_->start();
}

pid_t TestBed::pid(const std::string& id) const {
  for (const auto& member : cluster_->members()) {
    if (member.id == id) return member.pid;
  }
  return -1;
}

TestBed::~TestBed() {
  if (cluster_) cluster_->stop(std::chrono::seconds(20));
}

}  // namespace segue::bench
