#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <chrono>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

#include "cli/admin/cluster_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/endpoint.h"
#include "cli/local_cluster/cluster_plan.h"
#include "cli/local_cluster/cluster_readiness.h"
#include "cli/local_cluster/config_watcher.h"
#include "cli/local_cluster/listen_check.h"
#include "cli/local_cluster/local_cluster.h"
#include "cli/local_cluster/local_etcd.h"
#include "cli/local_cluster/node_admission.h"
#include "cli/setup/certificates.h"
#include "cli/setup/setup_files.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/config/config_security.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/definitions/definitions.h"
#include "common/text/shell_words.h"
#include "common/zmq/key_file.h"
#include "segue/client.h"

namespace segue::cli {

namespace {

using std::chrono::milliseconds;

constexpr std::uint16_t kMetricsPort = 15692;

constexpr const char* kUpDescription =
    "Runs one router and several nodes on this machine until Ctrl-C, for development and testing. "
    "The data directory holds the data, the logs (logs/ID.log) and a generated cluster.yaml, and "
    "is kept between runs.\n\n"
    "AMQP clients connect to 127.0.0.1:5672. MQTT is on port 1883, with TLS on 8883, and over "
    "WebSocket on 15675 and 15676. --stomp adds STOMP on 61613, 61614, 15674 and 15673. TLS "
    "clients must trust tls.crt in the data directory. The web console and the HTTP API are at "
    "http://127.0.0.1:15672, and metrics are on the ports from 15692. If such a port is in use, or "
    "--endpoint is given, a free port replaces it.\n\n"
    "--config runs every router and node in the file. Data then goes to storage.data_dir or "
    "nodes[].data_dir, relative to the current directory, and --data-dir holds only the logs.\n\n"
    "Raising --nodes adds nodes to the cluster in the data directory, even while another "
    "`segue up` is running it. With "
    "--config, new entries in the file are started. Nodes removed with `segue node remove` are not "
    "started again.\n\n"
    "--replicas keeps that many copies of each shard, so that the cluster survives the loss of a "
    "node. It also runs etcd, which must be installed. An existing cluster is converted, which "
    "cannot be undone. Later runs, and a restored backup, keep the number unless --replicas "
    "changes it.\n\n"
    "A process that exits is restarted unless --no-restart is given. If one exits during startup, "
    "or the last one exits permanently, the command exits with that process's code. Ctrl-C stops "
    "the routers and then the nodes; a second Ctrl-C kills them.\n\n"
    "--definitions creates any missing objects from the file before the cluster accepts clients. "
    "It also applies the users, permissions, policies and limits that have changed in the file "
    "since the last start. Other differences are reported. An invalid file prevents startup.\n\n"
    "Examples:\n"
    "  segue up\n"
    "  segue up --replicas 3\n"
    "  segue up --nodes 1 --data-dir /tmp/segue\n"
    "  segue up --config cluster.yaml --definitions definitions.yaml\n";

// Prevents two `segue up` processes from using the same data directory.
class DirectoryLock {
 public:
  DirectoryLock() = default;
  ~DirectoryLock() {
    if (fd_ >= 0) ::close(fd_);
  }
  DirectoryLock(const DirectoryLock&) = delete;
  DirectoryLock& operator=(const DirectoryLock&) = delete;

  Status take(const std::string& path) {
    fd_ = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    if (fd_ < 0) return Status(Code::kIoError, "cannot write " + path);
    if (::flock(fd_, LOCK_EX | LOCK_NB) == 0) return Status::ok();
    return Status(
        Code::kResourceLocked,
        fmt::format("another `segue up` runs on this data directory ({} is locked)", path));
  }

 private:
  int fd_ = -1;
};

class UpCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    data_dir_ = environment("SEGUE_DATA_DIR").value_or("segue-data");
    options.text(config_,
                 {"config", 'c', "FILE", "run all routers and nodes of this configuration"});
    options.number(
        nodes_,
        {"nodes", 'n', "N", "number of nodes, 1 to 32 (default: as in the existing data, or 3)"}, 1,
        32);  // each node needs one of the default 32 shards
    options.number(replicas_,
                   {"replicas", 0, "N",
                    "copies of each shard, 1 to 7 (default: as in the existing data, or 1)"},
                   1, 7);
    options.text(data_dir_,
                 {"data-dir", 'd', "DIR",
                  "directory for data and logs (default: $SEGUE_DATA_DIR or ./segue-data)"});
    options.custom(
        {"endpoint", 'e', "ENDPOINT",
         "the router's loopback address: tcp://host:port, host:port or ipc://path (default: "
         "tcp://127.0.0.1:5680, or a free port if that is in use)"},
        [this](std::string_view value) {
          Result<std::string> full = full_endpoint(std::string(value));
          if (full) endpoint_ = *full;
          return full.status();
        });
    options.custom({"http", 0, "ADDRESS", "the console's loopback address, as host:port"},
                   [this](std::string_view value) {
                     http_ = value;
                     return check_http_address(value);
                   });
    options.text(definitions_,
                 {"definitions", 0, "FILE", "apply this definitions file at startup"});
    options.flag(stomp_, {"stomp", 0, "", "also serve STOMP, over TCP and WebSocket"});
    options.flag(no_restart_, {"no-restart", 0, "", "do not restart processes that exit"});
    options.duration(ready_timeout_,
                     {"ready-timeout", 0, "TIME",
                      "fail if the cluster is not ready within this time (default: 60s)"});
  }

  Status check(const OptionTable& options) override {
    for (const char* name : {"nodes", "replicas", "endpoint", "http", "stomp"}) {
      if (config_ && options.given(name)) {
        return usage_error(fmt::format("--{} cannot be combined with --config", name));
      }
    }
    if (http_ && !is_local_endpoint("tcp://" + *http_)) {
      return usage_error(
          fmt::format("--http {} is beyond loopback, which needs logins; use --config", *http_));
    }
    if (endpoint_ && !is_local_endpoint(*endpoint_)) {
      return usage_error(
          fmt::format("--endpoint {} is beyond loopback, which needs keys and logins; use --config "
                      "(see docs/how-to/secure-a-cluster.md)",
                      *endpoint_));
    }
    return Status::ok();
  }

  int run(Console& console) override {
    // The socket files of the nodes and etcd have no other protection. The children inherit this.
    if (!config_) ::umask(077);
    DirectoryLock lock;
    const Status prepared = prepare(lock);
    if (prepared.code() == Code::kResourceLocked) return grow(console, prepared);
    if (!prepared.is_ok()) return fail(console, prepared);
    const Result<ClusterConfig> config = load_cluster_config(config_path_, process_environment());
    if (!config) return fail(console, config.status());
    LocalCluster::Options options{config_path_, own_directory(), data_dir_ + "/logs", !no_restart_};
    if (definitions_) options.node_arguments = {"--definitions", *definitions_};
    if (etcd_) options.etcd = etcd_->command;
    LocalCluster cluster(*config, std::move(options));
    if (config_) {
      console.note(fmt::format("data: {} (from {})\nlogs: {}/logs", directories(*config), *config_,
                               data_dir_));
    } else {
      console.note("data and logs: " + data_dir_);
      report_second_cluster(console, *config);
    }
    report_removed_nodes(console, *config);
    const Status started = cluster.start();
    if (!started.is_ok()) return fail(console, started);
    int code = complete_startup(console, cluster, *config);
    if (code == kExitOk) {
      print_ready(console, *config, cluster);
      code = supervise(console, cluster);
    }
    return stop(console, cluster, *config, code);
  }

 private:
  // Adds nodes to the cluster of another `segue up`, which starts them when its file changes.
  int grow(Console& console, const Status& locked) const {
    if (replicas_ && *replicas_ != configured_replicas(data_dir_).value_or(1)) {
      return fail(console,
                  Status(locked.code(), locked.message() + "; stop it to change --replicas"));
    }
    if (!nodes_) return fail(console, locked);
    const auto added = grow_cluster_yaml(data_dir_, static_cast<std::uint32_t>(*nodes_));
    if (!added) return fail(console, added.status());
    if (added->empty()) return fail(console, locked);
    const auto config = load_cluster_config(data_dir_ + "/cluster.yaml", process_environment());
    if (!config) return fail(console, config.status());
    const Status admitted = admit_nodes(console, *config, *added, ready_timeout_);
    return admitted ? kExitOk : fail(console, admitted);
  }

  // Warns a user who may have meant to add nodes to the cluster of another directory.
  void report_second_cluster(Console& console, const ClusterConfig& config) const {
    const bool port_taken = !endpoint_ && config.routers.front().endpoint != kDefaultRouter;
    if (!port_taken || !nodes_with_data(data_dir_).empty()) return;
    console.note(fmt::format(
        "segue: note: starting a new cluster in {}, while another program, probably another "
        "cluster, uses port 5680\n"
        "  to add nodes to that cluster instead, press Ctrl-C and run `segue up --nodes N "
        "--data-dir DIR` with its data directory",
        data_dir_));
  }

  static void report_removed_nodes(Console& console, const ClusterConfig& config) {
    for (const NodeConfig& node : config.nodes) {
      if (!was_removed(node)) continue;
      console.note(fmt::format("segue: not starting {}, because {} shows that it was removed",
                               node.id, node.marker_path("removed")));
    }
  }

  // Prints the outcome of importing the definitions file at startup. The outcome is read from the
  // log of the node that performed the import, the catalog leader.
  static void report_definitions(Console& console, const LocalCluster& cluster,
                                 const std::string& leader) {
    constexpr std::size_t kMaxLines = 100;
    std::istringstream lines(cluster.log_tail(leader, kMaxLines));
    for (std::string line; std::getline(lines, line);) {
      const std::string event = log_field(line, "event");
      if (event == "definition_differs" || event == "definition_refused" ||
          event == "definition_changed" || event == "definitions_deferred" ||
          event == "definitions_applied")
        console.note(fmt::format("{}: {}", leader, printable(line)));
    }
  }

  static int fail(Console& console, const Status& status) {
    console.note("segue: " + status.message());
    if (status.code() == Code::kResourceError) return kExitUnavailable;
    if (status.code() == Code::kResourceLocked) return kExitDataDirectory;
    if (status.code() == Code::kIoError) return kExitInputOutput;
    return status.code() == Code::kInvalidConfig ? kExitUsage : kExitRefused;
  }

  // Detects an address conflict before any data is created or any node is started.
  static Status endpoints_are_free(const std::vector<std::string>& endpoints) {
    for (const std::string& endpoint : endpoints) {
      const Status status = can_listen(endpoint);
      if (status.is_ok()) continue;
      return Status(
          status.code(),
          fmt::format(
              "the router {}; stop the process that uses this address or choose another endpoint",
              status.message()));
    }
    return Status::ok();
  }

  // Lists the nodes' data directories, collapsing them into their shared parent where possible.
  static std::string directories(const ClusterConfig& config) {
    std::set<std::string> all;
    std::error_code error;
    for (const NodeConfig& node : config.nodes) {
      std::filesystem::path path = std::filesystem::absolute(node.data_dir, error);
      if (path.filename() == node.id) path = path.parent_path();
      all.insert(path.lexically_normal().string());
    }
    return fmt::to_string(fmt::join(all, ", "));
  }

  // Creates and locks the data directory. Without --config, also generates cluster.yaml.
  Status prepare(DirectoryLock& lock) {
    if (definitions_) SEGUE_RETURN_IF_ERROR(load_definitions(*definitions_).status());
    std::vector<std::string> endpoints;
    if (endpoint_) endpoints.push_back(*endpoint_);
    if (http_) endpoints.push_back("tcp://" + *http_);
    if (config_) {
      // Validate the configuration before creating any files.
      SEGUE_ASSIGN_OR_RETURN(config, load_cluster_config(*config_, process_environment()));
      SEGUE_RETURN_IF_ERROR(check_exposure(config));
      // The readiness check connects as a client, so it needs the public key.
      const std::string& key = config.security.router_key_file;
      if (!key.empty()) SEGUE_RETURN_IF_ERROR(read_public_keys(key + ".pub").status());
      for (const RouterConfig& router : config.routers) endpoints.push_back(router.listen);
    }
    std::error_code error;
    data_dir_ = std::filesystem::absolute(data_dir_, error).lexically_normal().string();
    while (data_dir_.size() > 1 && data_dir_.back() == '/') data_dir_.pop_back();
    if (!config_) SEGUE_RETURN_IF_ERROR(prepare_replication());
    // For a new directory, check the endpoints first so that a failure leaves nothing behind. For
    // an existing one, lock first, because "already running" is the more useful error.
    const bool fresh = !std::filesystem::exists(data_dir_, error);
    if (fresh) SEGUE_RETURN_IF_ERROR(endpoints_are_free(endpoints));
    std::filesystem::create_directories(data_dir_ + "/logs", error);
    if (error) {
      return Status(Code::kIoError,
                    fmt::format("cannot create {}: {}", data_dir_, error.message()));
    }
    SEGUE_RETURN_IF_ERROR(lock.take(data_dir_ + "/up.lock"));
    if (!fresh) SEGUE_RETURN_IF_ERROR(endpoints_are_free(endpoints));
    config_path_ = config_.value_or(data_dir_ + "/cluster.yaml");
    return config_ ? Status::ok() : generate_config();
  }

  std::uint32_t wanted_nodes() const {
    const std::size_t present = nodes_with_data(data_dir_).size();
    return static_cast<std::uint32_t>(nodes_.value_or(present == 0 ? 3 : present));
  }

  // Decides the replication factor, and prepares etcd if the cluster needs it. Creates no files.
  Status prepare_replication() {
    const std::optional<std::uint32_t> configured = configured_replicas(data_dir_);
    std::error_code error;
    const bool has_etcd = std::filesystem::exists(LocalEtcd::directory(data_dir_), error);
    if (has_etcd && !configured && !replicas_) {
      return Status(
          Code::kInvalidConfig,
          fmt::format("the cluster in {} is replicated, but its cluster.yaml is missing or "
                      "was edited; specify --replicas",
                      data_dir_));
    }
    if (!replicas_) replicas_ = configured.value_or(1);
    if (*replicas_ > wanted_nodes()) {
      return Status(Code::kInvalidConfig,
                    fmt::format("{0} replicas need at least {0} nodes, but the cluster would have "
                                "{1}; raise --nodes or lower --replicas",
                                *replicas_, wanted_nodes()));
    }
    if (*replicas_ == 1 && !configured && !has_etcd) return Status::ok();
    auto etcd = LocalEtcd::prepare(data_dir_);
    if (etcd) etcd_ = std::move(*etcd);
    return etcd.status();
  }

  // Creates a self-signed certificate. An earlier one is kept, because clients may trust it.
  Status create_certificate() const {
    const std::string certificate = data_dir_ + "/" + kLocalCertificate;
    const std::string key = data_dir_ + "/" + kLocalKey;
    if (may_exist(certificate) && may_exist(key)) return {};
    SEGUE_ASSIGN_OR_RETURN(issued,
                           issue_certificate({"localhost"}, std::chrono::days(3650), nullptr));
    SEGUE_RETURN_IF_ERROR(replace_file(key, issued.key));
    return replace_file(certificate, issued.certificate);
  }

  Status generate_config() {
    const std::vector<std::string> present = nodes_with_data(data_dir_);
    ClusterPlan plan{data_dir_, wanted_nodes(), endpoint_ ? *endpoint_ : free_router_endpoint()};
    plan.replicas = static_cast<std::uint32_t>(*replicas_);
    if (etcd_) plan.etcd_url = etcd_->url;
    // A cluster with its own endpoint runs beside others, so it leaves the default ports to them.
    for (const ListenerType& type : listener_types()) {
      if (!type.in_local_cluster || (type.protocol == "stomp" && !stomp_)) continue;
      plan.listeners.emplace(type.name, free_listen_address(endpoint_ ? 0 : type.port));
    }
    if (http_) plan.listeners["http"] = *http_;
    plan.tls = true;
    plan.metrics_port = endpoint_ ? 0 : kMetricsPort;
    SEGUE_ASSIGN_OR_RETURN(yaml, cluster_yaml(plan));
    // Validate the generated YAML before it overwrites the cluster.yaml of an earlier `segue up`.
    SEGUE_ASSIGN_OR_RETURN(
        config, parse_cluster_config(yaml, "the generated cluster.yaml", process_environment()));
    for (const NodeConfig& node : config.nodes) {
      if (!present.empty() && std::ranges::count(present, node.id) == 0)
        new_nodes_.push_back(node.id);
    }
    SEGUE_RETURN_IF_ERROR(create_cluster_key(data_dir_));
    SEGUE_RETURN_IF_ERROR(create_certificate());
    std::ofstream file(config_path_, std::ios::binary | std::ios::trunc);
    file << yaml;
    file.close();
    if (!file) return Status(Code::kIoError, "cannot write " + config_path_);
    return Status::ok();
  }

  // Waits for the started cluster, and admits the new nodes. Returns an exit code.
  int complete_startup(Console& console, LocalCluster& cluster, const ClusterConfig& config) {
    ClusterReadiness readiness(config);
    if (etcd_) readiness.recover_records();
    const int code =
        wait_until_ready(console, cluster, readiness,
                         fmt::format("starting {} and {} ...", counted(config.nodes.size(), "node"),
                                     counted(config.routers.size(), "router")));
    if (code != kExitOk) return code;
    const auto& status = readiness.cluster();
    if (status) report_idle_nodes(console, *status);
    if (definitions_ || !config.definitions.empty()) {
      report_definitions(console, cluster,
                         status ? status->catalog_leader() : config.catalog_leader);
    }
    login_refused_ = readiness.login_refused();
    if (login_refused_) {
      console.note(
          "segue: login refused, so only the routers were checked for readiness; set "
          "SEGUE_USER and SEGUE_PASSWORD");
      if (etcd_) {
        console.note(
            "segue: after a restore, the shards are served only once an administrator has run "
            "`segue cluster recover`");
      }
    }
    const Status admitted = admit_nodes(console, config, new_nodes_, ready_timeout_);
    if (!admitted) console.note("segue: " + admitted.message());
    if (!admitted || !config.replication.enabled()) return kExitOk;
    // This comes last, because some replicas may belong on the new nodes.
    readiness.require_replicas(config.replication.factor);
    const int copied =
        wait_until_ready(console, cluster, readiness, "copying shards to their replicas ...");
    if (copied == kExitTimeout) {
      console.note(
          "segue: run the command again to continue copying; --ready-timeout allows more time");
    }
    return copied;
  }

  int wait_until_ready(Console& console, LocalCluster& cluster, ClusterReadiness& readiness,
                       const std::string& progress) const {
    const SystemClock clock;
    const TimePoint deadline = clock.now() + ready_timeout_;
    while (clock.now() < deadline) {
      console.progress(progress);
      for (const LocalCluster::Event& event : cluster.poll(clock.now())) {
        if (event.kind != LocalCluster::Event::Kind::kRemoved) {
          return report_startup_failure(console, cluster, event);
        }
        console.note("segue: " + event.text);
      }
      if (readiness.check(cluster.members())) {
        console.end_progress();
        return kExitOk;
      }
      if (console.wait_readable(-1, 50) || console.stop_requested()) return kExitInterrupted;
    }
    console.note(fmt::format("segue: the cluster was not up after {}{}; the logs are in {}/logs",
                             human_duration(static_cast<std::uint64_t>(ready_timeout_.count())),
                             readiness.obstacle().empty() ? "" : ": " + readiness.obstacle(),
                             data_dir_));
    for (const LocalCluster::Member& member : cluster.members()) {
      const std::string problem = last_problem(cluster.log_tail(member.id, 20)).line;
      if (!problem.empty()) console.note(fmt::format("{}: {}", member.id, printable(problem)));
    }
    return kExitTimeout;
  }

  static int report_startup_failure(Console& console, LocalCluster& cluster,
                                    const LocalCluster::Event& event) {
    const std::string tail = cluster.log_tail(event.id, 10);
    const std::string reason = last_problem(tail).reason;
    // Do not announce a restart, because a failure during startup is final.
    console.note(fmt::format("segue: {}{} during startup; giving up",
                             event.ending.empty() ? event.text : event.ending,
                             reason.empty() ? "" : fmt::format(" ({})", printable(reason))));
    if (!tail.empty()) console.note("last log lines:\n" + tail);
    return code_of(event);
  }

  // Returns the exit code for `segue up` after a router or node has exited: that process's own
  // nonzero code if it has one, or else the generic failure code.
  static int code_of(const LocalCluster::Event& event) {
    return event.exit_code > 0 ? event.exit_code : kExitRefused;
  }

  // Warns about nodes that own no shards, which would otherwise go unnoticed.
  static void report_idle_nodes(Console& console, const v1::ClusterStatusOk& status) {
    const std::vector<std::string> idle = nodes_without_shards(status);
    if (idle.empty()) return;
    console.note(fmt::format("segue: note: {}{} no shards; {}", fmt::join(idle, ", "),
                             idle.size() == 1 ? " holds" : " hold", filling_advice(status)));
  }

  // Returns the URL of a process's listener, or "". Only the log has the port if it was 0.
  static std::string listener_url(const LocalCluster& cluster, const std::string& id,
                                  const std::string& listener, std::string address) {
    if (address.ends_with(":0")) {
      address.clear();
      std::istringstream lines(cluster.log_tail(id, SIZE_MAX - 1));
      for (std::string line; address.empty() && std::getline(lines, line);) {
        if (log_field(line, "listener") == listener) address = log_field(line, "address");
      }
    }
    if (address.starts_with('*')) address.replace(0, 1, "127.0.0.1");
    return address.empty()
               ? ""
               : fmt::format("{}://{}/", listener == "metrics" ? "http" : listener, address);
  }

  // Returns a note if the listener could not get its usual port, or else "".
  std::string port_note(const ListenerConfig& listener) const {
    const bool is_chosen = config_ || endpoint_ || (http_ && listener.protocol == "http");
    if (is_chosen || !listener.address.ends_with(":0")) return "";
    return fmt::format(" (port {} is in use)", listener.port);
  }

  // Returns one line for each listener. AMQP and the console get only their first one.
  std::string listener_lines(const RouterConfig& router, const LocalCluster& cluster) const {
    std::string lines;
    std::string_view previous;  // the protocol of the last line
    for (const ListenerConfig& listener : enabled_listeners(router)) {
      const bool is_first = listener.protocol != previous;
      const bool is_amqp = listener.protocol == "amqp";
      const bool is_console = listener.protocol == "http";
      std::string url =
          listener_url(cluster, router.id, std::string(listener.name), listener.address);
      if (url.empty() || (!is_first && (is_amqp || is_console))) continue;
      previous = listener.protocol;
      if (is_amqp) url += "%2F";
      if (listener.websocket != nullptr)
        url = (listener.tls ? "wss" : "ws") + url.substr(listener.name.size()) + "ws";
      std::string label = fmt::format("{}:", listener.protocol);
      for (char& letter : label) letter = static_cast<char>(std::toupper(letter));
      if (is_console) label = "Console:";
      lines += fmt::format("\n{:9}{}{}", is_first ? label : "", url, port_note(listener));
    }
    return lines;
  }

  void print_ready(Console& console, const ClusterConfig& config,
                   const LocalCluster& cluster) const {
    Table table({{"PROCESS"}, {"ENDPOINT"}, {"PID", Table::Align::kRight}, {"LOG"}, {"METRICS"}});
    for (const LocalCluster::Member& member : cluster.members()) {
      if (etcd_ && member.id == "etcd") {
        table.add({member.id, etcd_->url, std::to_string(member.pid), member.log, "-"});
        continue;
      }
      const std::string& endpoint = member.is_router ? config.find_router(member.id)->endpoint
                                                     : config.find_node(member.id)->endpoint;
      const std::string metrics =
          listener_url(cluster, member.id, "metrics",
                       member.is_router ? config.find_router(member.id)->metrics_listen
                                        : config.find_node(member.id)->metrics_listen);
      table.add({member.id, endpoint, std::to_string(member.pid), member.log,
                 metrics.empty() ? "-" : metrics + "metrics"});
    }
    const std::string& router = config.routers.front().endpoint;
    std::string out = fmt::format("{}\nREADY: clients connect to {}", table.text(), router);
    if (!endpoint_ && !config_ && router != kDefaultRouter) {
      out += " (port 5680 is in use)";
    }
    out += listener_lines(config.routers.front(), cluster);
    if (login_refused_) {
      console.write(out + "\n\nPress Ctrl-C to stop the cluster.\n");
      console.flush();
      return;
    }
    out += "\n\nTry:\n";
    if (router != kDefaultRouter)
      out += fmt::format("  export SEGUE_ROUTER={}\n", shell_word(router));
    if (const std::string& key = config.security.router_key_file; !key.empty()) {
      out += fmt::format("  export SEGUE_ROUTER_KEY_FILE={}\n", shell_word(key + ".pub"));
    }
    const std::string segue = shell_word(own_directory() + "/segue");
    out += fmt::format("  {} queue declare hello\n", segue);
    out += fmt::format("  {} publish --queue hello --body 'Hello, world'\n", segue);
    out +=
        fmt::format("  {} consume hello --count 1\n\nPress Ctrl-C to stop the cluster.\n", segue);
    console.write(out);
    console.flush();
  }

  int supervise(Console& console, LocalCluster& cluster) const {
    const SystemClock clock;
    ConfigWatcher watcher(config_path_);
    while (!console.stop_requested()) {
      if (const auto edited = watcher.poll(); edited && edited->is_ok()) {
        cluster.extend(edited->value());
      } else if (edited) {
        console.note("segue: " + edited->status().message());
      }
      std::optional<int> gave_up;
      for (const LocalCluster::Event& event : cluster.poll(clock.now())) {
        console.note("segue: " + event.text);
        if (event.kind == LocalCluster::Event::Kind::kGaveUp) gave_up = code_of(event);
      }
      // Exit only when no router or node is left, because a partial cluster may still serve queues.
      if (gave_up && cluster.none_running()) return *gave_up;
      console.wait_readable(-1, 200);
    }
    return kExitOk;
  }

  static int stop(Console& console, LocalCluster& cluster, const ClusterConfig& config, int code) {
    console.end_progress();
    console.note("stopping ...");
    const bool clean = cluster.stop(config.timeouts.shutdown * 2 + std::chrono::seconds(2),
                                    [&] { return console.stop_again(); });
    if (!clean && console.stop_again()) {
      console.note("segue: interrupted again; killed the remaining processes");
    } else if (!clean) {
      console.note("segue: some processes did not stop in time and were killed");
    }
    console.note("stopped; the data directory is kept");
    if (code == kExitOk && !clean) return kExitRefused;
    return code;
  }

  std::optional<std::string> definitions_;
  std::optional<std::string> config_;
  std::optional<std::uint64_t> nodes_;
  std::optional<std::uint64_t> replicas_;
  std::optional<LocalEtcd> etcd_;  // empty unless this command runs etcd
  bool login_refused_ = false;
  std::string data_dir_;
  std::optional<std::string> endpoint_;
  std::optional<std::string> http_;
  bool stomp_ = false;
  bool no_restart_ = false;
  milliseconds ready_timeout_{std::chrono::seconds(60)};
  std::string config_path_;
  std::vector<std::string> new_nodes_;  // the nodes that --nodes adds to an existing cluster
};

}  // namespace

CommandEntry up_command() {
  return {"up", "run a local cluster in the foreground", kUpDescription, make_command<UpCommand>};
}

}  // namespace segue::cli
