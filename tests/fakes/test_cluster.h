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
#include <set>
#include <span>
#include <sstream>
#include <stdexcept>
#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "common/http_client/http_client.h"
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

  /// Starts a router or node, and does not wait for it. `environment` lists additional "NAME=value"
  /// entries.
  void launch(const std::string& id, const std::vector<std::string>& environment = {}) {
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
  /// Like launch(). If all nodes are running then, also waits until the cluster is ready, and
  /// throws if that fails, which ends the test.
  void start(const std::string& id, const std::vector<std::string>& environment = {}) {
    launch(id, environment);
    const auto runs = [this](const std::string& node) { return is_running(node); };
    if (std::ranges::all_of(node_ids_, runs) && !wait_ready())
      throw std::runtime_error("the cluster is not ready after the start of " + id + "\n" + logs());
  }
  void start_all() {
    const std::vector<std::string> ids = all_ids();
    for (const std::string& id : std::span(ids).first(ids.size() - 1)) launch(id);
    start(ids.back());
  }
  /// Sends SIGKILL and waits for the exit. Fails the test if the process had already exited.
  void kill(const std::string& id) {
    Process& process = this->process(id);
    process.kill_now();
    EXPECT_EQ(process.wait(), 128 + SIGKILL) << id << " had ended: " << process.stderr_text();
  }
  Process& process(const std::string& id) { return *processes_.at(process_id(id)); }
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

  /// Waits until the running processes are ready, as tests/README.md defines it. `own` lists the
  /// routers and nodes that the test has started itself. Returns false on timeout or if a process
  /// exits.
  bool wait_ready(const std::set<std::string>& own = {}) {
    std::set<std::string> running = own;
    std::ranges::copy_if(all_ids(), std::inserter(running, running.end()),
                         [this](const std::string& id) { return is_running(id); });
    bool exited = false;
    const auto ready_or_exited = [&] {
      exited = !check().empty();
      return exited || std::ranges::all_of(
                           running, [&](const std::string& id) { return is_ready(id, running); });
    };
    return eventually(ready_or_exited) && !exited;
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
  std::string process_id(const std::string& id) const {
    return options_.single_process ? "r1" : id;
  }
  bool is_running(const std::string& id) const {
    const auto found = processes_.find(process_id(id));
    return found != processes_.end() && found->second->running();
  }
  bool is_ready(const std::string& id, const std::set<std::string>& running) const {
    const auto get = [&](const char* path) {
      return fetch_url(
          fmt::format("http://127.0.0.1:{}{}", metrics_ports_.at(process_id(id)).number(), path),
          {.timeout = kLong, .max_bytes = 64 << 20});
    };
    if (!get("/readyz")) return false;
    if (id[0] != 'r') return true;
    const auto metrics = get("/metrics");
    if (!metrics) return false;
    // Returns -1 if the router has no such series.
    const auto value_of = [&](const char* name, const char* label, const std::string& text) {
      const std::string series =
          fmt::format(R"(segue_router_{}{{member="{}",{}="{}"}} )", name, id, label, text);
      const std::size_t at = metrics->find(series);
      return at == std::string::npos ? -1 : std::atoi(metrics->c_str() + at + series.size());
    };
    const auto lacks_link = [&](const std::string& node) {
      return running.contains(node) && value_of("node_up", "node", node) == 0;
    };
    const auto is_stopped = [&](const std::string& router) { return !running.contains(router); };
    return std::ranges::none_of(node_ids_, lacks_link) &&
           value_of("shards", "state", "unavailable") == 0 &&
           value_of("cluster_alarms", "alarm", "router_down") <=
               std::ranges::count_if(router_ids_, is_stopped);
  }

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
    return fmt::format("  - id: {}\n    metrics_listen: 127.0.0.1:{}\n    endpoint: {}\n", id,
                       metrics_ports_[id].number(), endpoint(id));
  }

  Options options_;
  TempDir dir_;
  std::map<std::string, ReservedPort> ports_;
  std::map<std::string, ReservedPort> metrics_ports_;
  std::string config_;
  std::string settings_;  // the YAML that follows the routers and nodes
  std::vector<std::string> router_ids_;
  std::vector<std::string> node_ids_;
  std::map<std::string, std::unique_ptr<Process>> processes_;
};

}  // namespace segue
