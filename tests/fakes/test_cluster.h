#pragma once

#include <fmt/format.h>
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <sstream>
#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "segue/client.h"
#include "tests/fakes/environment.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"
#include "tests/fakes/reserved_port.h"

namespace segue {

/// Configuration with small WAL files, for fast startup. Zero-filling production-size files would
/// take most of a short test's time. The message size limits are lowered to fit. Callers may append
/// more `storage` keys.
inline constexpr char kSmallWal[] =
    "limits: {max_message_bytes: 512KiB, max_frame_bytes: 1MiB}\n"
    "storage:\n"
    "  wal_file_bytes: 2MiB\n"
    "  wal_reserve_bytes: 2MiB\n";

/// Configuration that makes processes reconnect soon after a peer starts listening.
inline constexpr char kFastReconnect[] = "timeouts: {reconnect_min: 5ms, reconnect_max: 50ms}\n";

/// Configuration under which a few megabytes of messages fill several segments and cause the WAL to
/// be truncated. Callers may append more `storage` keys.
inline constexpr char kSmallFiles[] =
    "limits: {max_message_bytes: 64KiB, max_frame_bytes: 128KiB}\n"
    "storage:\n"
    "  data_dir: ${DATA}\n"
    "  wal_file_bytes: 1MiB\n"
    "  wal_reserve_bytes: 1MiB\n"
    "  checkpoint_wal_bytes: 2MiB\n"
    "  segment_bytes: 1MiB\n";

/// A timeout that only a failing test reaches, even on a slow machine.
inline constexpr std::chrono::milliseconds kLong{60'000};

/// Prints and returns the seed of a crash test: SEGUE_CRASH_SEED if set, otherwise a random one.
inline std::uint64_t crash_seed() {
  const std::uint64_t seed = number_from_environment("SEGUE_CRASH_SEED", std::random_device{}());
  fmt::print("SEGUE_CRASH_SEED={}\n", seed);
  std::fflush(stdout);
  return seed;
}

/// Returns true if suites that can run against segue-server should do so.
inline bool tests_single_process() {
  return number_from_environment("SEGUE_TEST_SINGLE_PROCESS", 0) == 1;
}

/// Returns the bytes of a file, or an empty string if it cannot be read.
inline std::string file_contents(const std::filesystem::path& path) {
  std::ostringstream bytes;
  bytes << std::ifstream(path, std::ios::binary).rdbuf();
  return bytes.str();
}

/// The exit code and output of a command. `code` is empty if the command timed out.
struct CommandResult {
  std::optional<int> code;
  std::string out;
  std::string err;
};

/// A cluster of real processes: routers r1, r2, ... and nodes n1, n2, ... Their data and IPC
/// sockets are in a temporary directory. Not thread-safe.
class TestCluster {
 public:
  struct Options {
    int routers = 1;
    int nodes = 3;
    int shards = 12;
    /// Additional top-level YAML. A `storage` or `limits` key replaces kSmallWal, and a `timeouts`
    /// key replaces kFastReconnect. A `storage` key should set `data_dir: ${DATA}`.
    std::string yaml = {};
    std::string log_level = "warn";
    /// Omits kSmallWal and kFastReconnect.
    bool production_defaults = false;
    /// Uses free TCP ports on the loopback interface instead of IPC sockets.
    bool tcp = false;
    /// Runs only r1 and n1, in one segue-server. Both ids then stand for that process.
    bool single_process = false;
  };

  explicit TestCluster(const Options& options) : options_(options) {
    if (options.single_process) options_.routers = options_.nodes = 1;
    for (int i = 1; i <= options_.routers; ++i) router_ids_.push_back("r" + std::to_string(i));
    for (int i = 1; i <= options_.nodes; ++i) node_ids_.push_back("n" + std::to_string(i));
    std::string text;
    const auto has = [&](const char* key) { return options.yaml.find(key) != std::string::npos; };
    if (!has("storage:")) {
      text += options.production_defaults || has("limits:") ? "storage:\n" : kSmallWal;
      text += "  data_dir: " + dir_.path() + "/data\n";
    }
    if (!has("timeouts:") && !options.production_defaults) text += kFastReconnect;
    if (!has("logging:")) {
      text += "logging:\n  level: " + options.log_level + "\n";
    }
    std::string more = options.yaml;
    if (const auto at = more.find("${DATA}"); at != std::string::npos) {
      more.replace(at, 7, dir_.path() + "/data");
    }
    settings_ = text + more;
    config_ = dir_.path() + "/cluster.yaml";
    write_config();
  }

  /// Fails the test if a process exited unexpectedly.
  ~TestCluster() {
    for (const std::string& id : check()) {
      Process& process = *processes_.at(id);
      ADD_FAILURE() << id << " exited unexpectedly with " << process.wait().value_or(-1) << ": "
                    << process.stderr_text();
    }
  }
  TestCluster(const TestCluster&) = delete;
  TestCluster& operator=(const TestCluster&) = delete;

  const std::vector<std::string>& router_ids() const { return router_ids_; }
  const std::vector<std::string>& node_ids() const { return node_ids_; }
  /// Returns the ids of the nodes, followed by those of the routers.
  std::vector<std::string> all_ids() const {
    std::vector<std::string> ids = node_ids_;
    ids.insert(ids.end(), router_ids_.begin(), router_ids_.end());
    return ids;
  }
  const std::string& config() const { return config_; }
  const std::string& directory() const { return dir_.path(); }
  std::string data_dir(const std::string& node) const { return dir_.path() + "/data/" + node; }
  std::string endpoint(const std::string& id) const {
    return options_.tcp ? ports_.at(id).endpoint() : "ipc://" + dir_.path() + "/" + id;
  }
  std::vector<std::string> router_endpoints() const {
    std::vector<std::string> endpoints;
    for (const std::string& id : router_ids_) endpoints.push_back(endpoint(id));
    return endpoints;
  }

  /// Starts a router or node. `environment` lists additional "NAME=value" entries.
  void start(const std::string& id, const std::vector<std::string>& environment = {}) {
    if (options_.single_process) {
      if (processes_.empty() || !process(id).running()) {
        processes_["r1"] = std::make_unique<Process>(
            "segue-server", std::vector<std::string>{"--config", config_}, environment);
      }
      return;
    }
    const std::string program = id[0] == 'r' ? "segue-router" : "segue-node";
    processes_[id] = std::make_unique<Process>(
        program, std::vector<std::string>{"--config", config_, "--id", id}, environment);
  }
  void start_all() {
    for (const std::string& id : node_ids_) start(id);
    for (const std::string& id : router_ids_) start(id);
  }
  /// Sends SIGKILL and waits for the exit. Fails the test if the process had already exited.
  void kill(const std::string& id) {
    Process& process = this->process(id);
    process.kill_now();
    EXPECT_EQ(process.wait(), 128 + SIGKILL) << id << " had ended: " << process.stderr_text();
  }
  Process& process(const std::string& id) {
    return *processes_.at(options_.single_process && id == "n1" ? "r1" : id);
  }
  /// Returns the ids of processes that exited unexpectedly.
  std::vector<std::string> check() {
    std::vector<std::string> dead;
    for (auto& [id, process] : processes_) {
      if (process->running() && process->wait(std::chrono::milliseconds(0))) dead.push_back(id);
    }
    return dead;
  }
  /// Returns the tail of each process's log.
  std::string logs() {
    std::string all;
    for (auto& [id, process] : processes_) {
      const std::string& text = process->stderr_text();
      all += "---- " + id + "\n" + text.substr(text.size() > 4000 ? text.size() - 4000 : 0);
    }
    return all;
  }

  client::ConnectionOptions connection_options(const std::string& name = "test") const {
    client::ConnectionOptions options;
    options.routers = router_endpoints();
    options.shuffle_routers = false;  // a test that kills r1 expects its clients to be there
    options.client_name = name;
    options.connect_timeout = std::chrono::seconds(30);
    if (!options_.production_defaults) {
      options.reconnect_min = std::chrono::milliseconds(5);
      options.reconnect_max = std::chrono::milliseconds(100);
    }
    return options;
  }
  client::Connection connect(const std::string& name = "test") const {
    return client::Connection::open(connection_options(name)).value();
  }

  /// Waits until the first running router reports that the catalog, all shards and all running
  /// member nodes are available. Returns false on timeout or if a process exits.
  bool wait_ready(std::chrono::seconds timeout = std::chrono::seconds(60)) {
    // Another router can start sooner. The test's clients would then connect to that one.
    client::ConnectionOptions options = connection_options("probe");
    const auto first = std::ranges::find_if(router_ids_, [&](const std::string& id) {
      return processes_.contains(id) && processes_.at(id)->running();
    });
    if (first != router_ids_.end()) options.routers = {endpoint(*first)};
    std::optional<client::Connection> probe;
    bool exited = false;
    const auto ready_or_exited = [&] {
      if (!probe) {
        auto opened = client::Connection::open(options);
        if (opened) probe.emplace(*std::move(opened));
      }
      if (probe) {
        const auto status = cluster_status(probe->admin());
        if (status) {
          int available = 0;
          for (const auto& shard : status->shards()) available += shard.available() ? 1 : 0;
          // A node without shards can still be starting when all shards are available.
          bool starting = false;
          for (const auto& node : status->nodes()) {
            const auto started = processes_.find(node.id());
            starting |=
                !node.connected() && started != processes_.end() && started->second->running();
          }
          if (status->catalog_available() && available == options_.shards && !starting) return true;
        } else {
          probe.reset();
        }
      }
      exited = !check().empty();
      return exited;
    };
    return eventually(ready_or_exited, timeout) && !exited;
  }

  /// Runs the `segue` tool against the first router.
  CommandResult run(const std::vector<std::string>& arguments) const {
    Process tool("segue", arguments, {"SEGUE_ROUTER=" + endpoint(router_ids_.front())});
    const auto code = tool.wait(kLong);
    return {code, tool.stdout_text(), tool.stderr_text()};
  }
  /// Like run(), but requires exit code 0. A failure includes the output and the cluster's logs.
  testing::AssertionResult succeeds(const std::vector<std::string>& arguments) {
    const CommandResult result = run(arguments);
    if (result.code == 0) return testing::AssertionSuccess();
    return testing::AssertionFailure()
           << testing::PrintToString(arguments) << " exited with " << result.code.value_or(-1)
           << ": " << result.out << result.err << logs();
  }

  /// These add a router or node to the configuration file, or delete it there. They affect only
  /// processes that start later.
  void configure(const std::string& id) {
    (id[0] == 'r' ? router_ids_ : node_ids_).push_back(id);
    write_config();
  }
  void unconfigure(std::string id) {
    std::erase(id[0] == 'r' ? router_ids_ : node_ids_, id);
    write_config();
  }

  /// Configures and starts a node, and adds it to the running cluster.
  testing::AssertionResult add_node(const std::string& id) {
    configure(id);
    start(id);
    return succeeds({"node", "add", id, endpoint(id), "--wait"});
  }
  /// Drains and removes a node, waits for its exit, and deletes its data and configuration entry.
  testing::AssertionResult remove_node(std::string id) {
    if (auto drained = succeeds({"node", "drain", id, "--wait"}); !drained) return drained;
    if (auto removed = succeeds({"node", "remove", id}); !removed) return removed;
    if (process(id).wait(kLong) != 0) {
      return testing::AssertionFailure() << id << " did not exit cleanly: " << logs();
    }
    std::filesystem::remove_all(data_dir(id));
    unconfigure(id);
    return testing::AssertionSuccess();
  }
  /// Moves a shard and waits until the move is complete.
  testing::AssertionResult move_shard(std::uint32_t shard, const std::string& target) {
    return succeeds({"shard", "move", std::to_string(shard), target, "--wait"});
  }
  /// Returns the node that leads `shard`, according to a router.
  std::string node_of(std::uint32_t shard) const {
    return cluster_status(connect("probe").admin()).value().shards().at(shard).node();
  }

 private:
  void write_config() {
    std::string text = fmt::format("cluster: test\nshards: {}\nrouters:\n", options_.shards);
    for (const std::string& id : router_ids_) text += entry(id);
    text += "nodes:\n";
    for (const std::string& id : node_ids_) text += entry(id);
    // A process may be reading the file, so replace it atomically.
    std::filesystem::rename(dir_.write("cluster.yaml.new", text + settings_), config_);
  }
  std::string entry(const std::string& id) {
    if (options_.tcp) ports_.try_emplace(id);
    return "  - id: " + id + "\n    endpoint: " + endpoint(id) + "\n";
  }

  Options options_;
  TempDir dir_;
  std::map<std::string, ReservedPort> ports_;
  std::string config_;
  std::string settings_;  // the YAML that follows the routers and nodes
  std::vector<std::string> router_ids_;
  std::vector<std::string> node_ids_;
  std::map<std::string, std::unique_ptr<Process>> processes_;
};

}  // namespace segue
