#include "cli/setup/doctor.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grp.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>

#include "cli/args/command.h"
#include "cli/setup/bundle.h"
#include "cli/setup/etcd_filter.h"
#include "cli/setup/etcd_member.h"
#include "cli/setup/machine.h"
#include "cli/setup/node_probes.h"
#include "cli/setup/running_servers.h"
#include "cli/setup/setup_files.h"
#include "cli/terminal/exit_codes.h"
#include "common/base/utf8.h"
#include "common/certificates/certificate_expiry.h"
#include "common/config/config_security.h"
#include "common/config/config_values.h"
#include "common/config/server_startup.h"
#include "common/monitoring/cluster_health.h"
#include "common/process/cgroup.h"
#include "common/text/number_format.h"
#include "common/text/shell_words.h"
#include "common/zmq/cluster_protocol.h"

namespace segue::cli {

namespace {

constexpr std::int64_t kDoctorClockToleranceMs = 2000;
// Descriptors that a process needs apart from those of its clients.
constexpr std::uint64_t kSpareDescriptors = 1024;
constexpr std::size_t kSyncSamples = 21;

bool is_on_this_machine(const std::string& endpoint) {
  return endpoint.starts_with("ipc://") || is_own_host(host_of(endpoint));
}

/// Returns the lowest limit on open files among this user's running servers. Without any, returns
/// the limit that a server would get if this process started it.
std::uint64_t server_descriptor_limit() {
  std::optional<std::uint64_t> lowest;
  std::error_code ignored;
  for (const auto& process : std::filesystem::directory_iterator("/proc", ignored)) {
    std::string name;
    std::ifstream(process.path() / "comm") >> name;
    rlimit limit{};
    // prlimit() fails for the processes of other users.
    if ((name == "segue-node" || name == "segue-router" || name == "segue-server") &&
        ::prlimit(std::atoi(process.path().filename().c_str()), RLIMIT_NOFILE, nullptr, &limit) ==
            0) {
      lowest = std::min<std::uint64_t>(lowest.value_or(limit.rlim_cur), limit.rlim_cur);
    }
  }
  rlimit own{};
  ::getrlimit(RLIMIT_NOFILE, &own);
  return lowest.value_or(own.rlim_max);
}

/// Returns the machine's memory, or the limit of the process's cgroup if that is lower.
std::uint64_t usable_memory(const std::string& pid) {
  const auto physical =
      static_cast<std::uint64_t>(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE));
  return std::min(physical, cgroup_memory_limit("", pid).value_or(physical));
}

/// Returns the median time to write and sync 4 KiB in `directory`, or the reason why that fails.
Result<Duration> sync_latency(const std::filesystem::path& directory) {
  std::string path = directory / ".doctor-XXXXXX";
  const int file = ::mkostemp(path.data(), O_CLOEXEC);
  if (file < 0) return Status(Code::kIoError, std::strerror(errno));
  ::unlink(path.c_str());
  const std::string block(4096, 'x');
  std::vector<Duration> samples;
  // On a very slow disk, fewer samples keep the check short.
  const TimePoint deadline = SystemClock().now() + std::chrono::seconds(3);
  Status status;
  for (TimePoint start = SystemClock().now();
       status && samples.size() < kSyncSamples && start < deadline; start = SystemClock().now()) {
    if (::pwrite(file, block.data(), block.size(), 0) < 0 || ::fdatasync(file) != 0)
      status = Status(Code::kIoError, std::strerror(errno));
    samples.push_back(SystemClock().now() - start);
  }
  ::close(file);
  SEGUE_RETURN_IF_ERROR(status);
  std::ranges::sort(samples);
  return samples.empty() ? Duration() : samples[samples.size() / 2];
}

class Doctor {
 public:
  Doctor(Console& console, std::string config_path, Variables variables)
      : console_(console), path_(std::move(config_path)), variables_(std::move(variables)) {}

  int run() {
    if (check_configuration()) {
      check_restarts();
      check_files();
      check_ports();
      check_logins();
      ask_etcd();
      check_peers();
      check_etcd();
      check_etcd_exposure();
      check_memory();
      check_descriptors();
      for (const NodeConfig& node : config_.nodes) {
        if (is_on_this_machine(node.endpoint)) check_disk(node);
      }
    }
    console_.write(total_ == 0 ? "\nNo problems.\n"
                               : fmt::format("\n{}.\n", counted(total_, "problem")));
    return total_ == 0 ? kExitOk : kExitRefused;
  }

 private:
  bool is_package() const { return path_ == installed_path(kConfigFile); }

  bool has_bundle() const {
    return may_exist(std::filesystem::path(path_).replace_filename(kMachineFile));
  }

  void problem(std::string_view check, const std::string& text, const std::string& remedy = "") {
    ++total_;
    ++problems_[check];
    print_finding("PROBLEM", check, text, remedy);
  }

  void print_finding(std::string_view severity, std::string_view check, const std::string& text,
                     const std::string& remedy) {
    console_.write(fmt::format("{:9}{:14}{}\n", severity, check, printable(text)));
    if (!remedy.empty()) console_.write(fmt::format("{:23}remedy: {}\n", "", remedy));
    console_.flush();
  }

  /// Ends a check. Prints `summary` if the check has found no problem.
  void finish(std::string_view check, const std::string& summary) {
    if (std::exchange(problems_[check], 0) == 0)
      console_.write(fmt::format("ok       {:14}{}\n", check, summary));
    console_.flush();
  }

  bool check_readable(const std::string& path) {
    if (::access(path.c_str(), R_OK) == 0) return true;
    const int error = errno;
    problem(
        "files", fmt::format("cannot read {}: {}", path, std::strerror(error)),
        error == ENOENT
            ? "copy the file to this machine, or run `sudo segue cluster install` again"
            : fmt::format("run `sudo chgrp {} {}` and `sudo chmod 640 {}`, and check its directory",
                          shell_word(group_name()), shell_path(path), shell_path(path)));
    return false;
  }

  static std::string group_name() {
    const group* const own = ::getgrgid(::getegid());
    return own == nullptr ? std::to_string(::getegid()) : own->gr_name;
  }

  bool check_configuration() {
    if (!check_readable(path_)) return false;
    Result<ClusterConfig> config = load_cluster_config(path_, process_environment());
    if (!config) {
      problem("configuration", config.status().message(), "correct the file");
      return false;
    }
    config_ = *std::move(config);
    std::vector<std::string> own;
    for (const RouterConfig& router : config_.routers) {
      if (is_on_this_machine(router.endpoint)) own.push_back(router.id);
    }
    has_router_ = !own.empty();
    for (const NodeConfig& node : config_.nodes) {
      if (is_on_this_machine(node.endpoint)) own.push_back(node.id);
    }
    has_only_routers_ = !own.empty() && config_.find_node(own.back()) == nullptr;
    if (!own.empty()) forget_other_roles();
    if (own.empty()) {
      problem("configuration", "no router or node has an address of this machine",
              "check the endpoints in " + path_ + ", and that their host names resolve");
    }
    if (is_package()) check_enabled(own);
    finish("configuration",
           fmt::format("{}; this machine has {}", config_.summary(), fmt::join(own, ", ")));
    return true;
  }

  /// Drops the settings that only a missing role uses. A container does not get their files.
  void forget_other_roles() {
    if (!has_router_) {
      config_.security.router_key_file = config_.security.client_keys_file = "";
      config_.tls = {};
      config_.oauth = {};
    }
    if (!has_only_routers_) return;
    config_.replication.etcd = {};
    config_.definitions.clear();
  }

  /// Checks the links that `systemctl enable` creates.
  void check_enabled(const std::vector<std::string>& members) {
    const auto require = [this](const char* target, const std::string& unit) {
      if (may_exist(fmt::format("/etc/systemd/system/{}.target.wants/{}", target, unit))) return;
      problem("configuration", unit + " will not start after a reboot",
              "run `sudo systemctl enable " + unit + "`");
    };
    require("multi-user", "segue.target");
    if (may_exist("/etc/systemd/system/segue.target.wants/segue-server.service")) return;
    std::error_code ignored;
    if (!may_exist(installed_path(kInstalledBundle)) && config_.nodes.size() == 1 &&
        (std::filesystem::is_empty("/etc/systemd/system/segue.target.wants", ignored) || ignored))
      return require("segue", "segue-server.service");
    if (may_exist(installed_path(kEtcdFile))) require("segue", "segue-etcd.service");
    for (const std::string& id : members)
      require("segue",
              fmt::format("segue-{}@{}.service", config_.find_node(id) ? "node" : "router", id));
  }

  void check_restarts() {
    if (const std::string pending = pending_restarts(path_, variables_); !pending.empty()) {
      problem("restart", pending,
              is_package()
                  ? kRestartAdvice
                  : "restart one process at a time; see docs/how-to/restart-and-upgrade.md");
    }
    finish("restart", "no running server needs one");
  }

  void check_files() {
    std::vector<std::string> secrets = config_.security.cluster_key_files;
    secrets.insert(secrets.end(), {config_.security.router_key_file, config_.tls.key_file,
                                   config_.replication.etcd.key_file});
    std::vector<std::string> needed = configured_files(config_);
    if (const auto password = environment("SEGUE_ADMIN_PASSWORD_FILE")) {
      needed.push_back(*password);
      secrets.push_back(*password);
    }
    if (is_package())
      secrets.insert(secrets.end(), {installed_path(kLoginFile), installed_path(kPasswordFile),
                                     installed_path(kInstalledBundle)});
    for (const std::string& path : needed) check_readable(path);
    for (const std::string& path : std::set(secrets.begin(), secrets.end())) {
      if (struct stat file{}; ::stat(path.c_str(), &file) == 0 && (file.st_mode & S_IROTH) != 0)
        problem("files", "every user can read " + path,
                "run `sudo chmod o-r " + shell_path(path) + "`");
    }
    for (const std::string& path :
         std::set{config_.tls.certificate_file, config_.replication.etcd.certificate_file}) {
      const Result<std::string> pem = read_setup_file(path);
      if (!pem) {
        // check_readable() has reported a file that cannot be opened.
        if (::access(path.c_str(), R_OK) == 0) problem("files", pem.status().message());
        continue;
      }
      const Validity validity = certificate_validity(*pem);
      if (validity.expires_ms == 0)
        problem("files", path + " contains no certificate",
                "replace it, or run `sudo segue cluster install` again");
      if (const std::string text = certificate_problem(validity, SystemClock().wall_ms());
          !text.empty())
        problem("files", path + ": " + text);
    }
    // The servers' own check also covers the files' content. It finds the key that peers need.
    for (const ServerRole role : {ServerRole::kNode, ServerRole::kRouter}) {
      if (role == ServerRole::kRouter ? !has_router_ : has_only_routers_) continue;
      ServerArguments arguments;
      arguments.config = path_;
      const Result<ClusterConfig> loaded = load_server_config(role, arguments);
      if (loaded) cluster_keys_ = loaded->security.cluster_keys;
      if (!loaded && problems_["files"] == 0) problem("files", loaded.status().message());
    }
    finish("files", "the keys and certificates are readable and current");
  }

  void check_ports() {
    std::vector<std::string> checked;
    const auto check_member = [&](const auto& member, const char* role) {
      if (!is_on_this_machine(member.endpoint)) return;
      const std::size_t open_before = checked.size();
      for (const std::string& port : listen_ports(member)) {
        const Result<bool> listens = check_port(port, ::geteuid());
        if (!listens) problem("ports", listens.status().message());
        if (listens && *listens) checked.push_back(port);
        if (!listens || *listens) continue;
        // segue-server does not open its node's metrics port.
        const bool is_running_router =
            checked.size() > open_before && config_.find_router(member.id);
        if (!is_running_router && port != port_of(member.listen)) continue;
        problem(
            "ports", fmt::format("{} {} does not listen on port {}", role, member.id, port),
            is_running_router
                ? "restart it, because a reload opens no port"
                : "if it is running, it is waiting for etcd or for other nodes. Otherwise run "
                  "`sudo systemctl start segue.target`. `sudo journalctl -u 'segue-*'` shows the "
                  "reason");
      }
    };
    for (const RouterConfig& router : config_.routers) check_member(router, "router");
    for (const NodeConfig& node : config_.nodes) check_member(node, "node");
    finish("ports", checked.empty() ? "none on this machine"
                                    : fmt::format("listening on {}", fmt::join(checked, ", ")));
  }

  /// These are only warnings, because the configuration has asked for them.
  void check_logins() {
    for (const RouterConfig& router : config_.routers) {
      if (!is_on_this_machine(router.endpoint)) continue;
      for (const OpenLogin& login : logins_without_secret(config_, router))
        print_finding("WARNING", "logins", login.problem, login.advice);
    }
  }

  /// Shakes hands with every node, as a router would, and checks what the nodes reply.
  void check_peers() {
    if (!cluster_keys_) return;
    std::map<std::string, std::string> versions;  // by member
    std::map<std::string, v1::NodeState> states;  // of the nodes that answer
    std::map<std::string, std::string> silent;    // why each of the others cannot be reached
    for (const ProbedNode& node : probe_nodes(config_, *cluster_keys_)) {
      if (!node.version.empty()) versions[node.id] = node.version;
      if (node.reply) {
        const v1::NodeState& state = states[node.id] = node.reply->state();
        versions.insert(state.router_versions().begin(), state.router_versions().end());
        check_clock(node.id, state.wall_ms() - SystemClock().wall_ms());
      } else if (node.reply.status().code() == Code::kShardUnavailable) {
        silent[node.id] = node.reply.status().message();
      } else if (!has_other_protocol(node.version)) {
        problem("peers", node.reply.status().message(),
                "give all machines the same cluster key and configuration");
      }
    }
    std::set<std::string> routers;  // that are connected to some node
    for (const auto& [id, state] : states)
      routers.insert(state.routers().begin(), state.routers().end());
    check_silent_nodes(silent, routers);
    const auto is_refused = [](const auto& member) { return has_other_protocol(member.second); };
    if (!states.empty()) {
      // The nodes that refuse this program could not report their routers.
      if (std::ranges::none_of(versions, is_refused)) check_reports(states, routers);
      finish("clocks", "the nodes that answer have this machine's time");
    }
    finish("peers", "all nodes can be reached, and all routers are connected");
    for (const auto& [id, version] : versions) {
      if (version == member_version()) continue;
      problem("versions",
              fmt::format("{} runs {}, but this machine has {}", id, version, member_version()),
              has_other_protocol(version) ? kRestartTogetherAdvice
                                          : "install the same package everywhere, and restart one "
                                            "machine's services at a time");
    }
    if (!versions.empty()) finish("versions", member_version());
  }

  /// Reports the nodes that cannot be reached. If nothing else on a node's machine shows a sign of
  /// life, reports that machine instead, and adds it to `dead_hosts_`.
  void check_silent_nodes(const std::map<std::string, std::string>& silent,
                          const std::set<std::string>& connected_routers) {
    std::set<std::string> alive;
    for (const NodeConfig& node : config_.nodes) {
      if (!silent.contains(node.id) || is_on_this_machine(node.endpoint))
        alive.insert(host_of(node.endpoint));
    }
    for (const RouterConfig& router : config_.routers) {
      if (connected_routers.contains(router.id)) alive.insert(host_of(router.endpoint));
    }
    for (const auto& [url, response] : etcd_health_) {
      if (response.status != 0) alive.insert(host_of(url));
    }
    for (const auto& [id, reason] : silent) {
      const std::string host = host_of(config_.find_node(id)->endpoint);
      if (alive.contains(host)) {
        problem(
            "peers", reason,
            "check that the node's service is running, and that firewalls let its port through");
      } else if (dead_hosts_.insert(host).second) {
        problem("peers", fmt::format("machine {} is unreachable: {}", host, reason),
                fmt::format("start it and its services, and check the firewalls. If it is lost, "
                            "replace it; see {}",
                            has_bundle() ? "docs/how-to/set-up-a-cluster.md#replace-a-machine"
                                         : "docs/how-to/respond-to-failures.md#a-disk-is-lost"));
      }
    }
  }

  /// Passes on the nodes' own problems, and finds the routers and nodes that have no link.
  void check_reports(const std::map<std::string, v1::NodeState>& states,
                     const std::set<std::string>& routers) {
    for (const RouterConfig& router : config_.routers) {
      if (routers.contains(router.id) || router.id == kPlaceholderRouter ||
          dead_hosts_.contains(host_of(router.endpoint)))
        continue;
      problem("peers", fmt::format("router {} is connected to no node", router.id),
              fmt::format("start or restart its service, segue-router@{}", router.id));
    }
    for (const auto& [id, state] : states) {
      if (state.routers().empty() && !routers.empty()) {
        problem("peers", fmt::format("no router uses node {}", id),
                fmt::format("if it is new, add it with `sudo segue cluster apply {} --wait`",
                            shell_path(path_)));
      }
      const auto stopped = std::ranges::find_if(
          state.shards(), [](const auto& shard) { return !shard.problem().empty(); });
      if (stopped != state.shards().end()) {
        problem("peers",
                fmt::format("node {} cannot serve shard {}: {}", id, stopped->shard(),
                            stopped->problem()),
                "run `segue status`, and see docs/how-to/respond-to-failures.md");
      }
      // Each of these messages already says what to do, so no hint is added.
      for (const std::string& text :
           {state.etcd_problem(), state.blocked_reason(), state.slow_reason()}) {
        if (!text.empty()) problem("peers", fmt::format("node {}: {}", id, text));
      }
    }
  }

  void check_clock(const std::string& node, std::int64_t difference_ms) {
    // A reply is up to one heartbeat old, so a node may seem to be that much behind.
    const std::int64_t age_ms = difference_ms < 0 ? config_.timeouts.link_heartbeat.count() : 0;
    if (std::abs(difference_ms) <= kDoctorClockToleranceMs + age_ms) return;
    problem("clocks",
            fmt::format("the clock of {} is {} {}", node, human_duration(std::abs(difference_ms)),
                        difference_ms < 0 ? "behind" : "ahead"),
            "run an NTP client, such as systemd-timesyncd, on both machines");
  }

  void ask_etcd() {
    for (const std::string& url : config_.replication.etcd.endpoints) {
      HttpOptions options = etcd_request(config_.replication.etcd);
      if (url.starts_with("unix://")) options.socket_file = url.substr(std::strlen("unix://"));
      etcd_health_[url] = HttpClient().send(
          (options.socket_file.empty() ? url : "http://localhost") + "/health", options);
    }
  }

  void check_etcd() {
    const EtcdConfig& etcd = config_.replication.etcd;
    if (etcd.endpoints.empty()) return;
    std::size_t healthy = 0;
    for (const auto& [url, response] : etcd_health_) {
      if (response.status == 200) ++healthy;
      if (response.status == 200 || dead_hosts_.contains(host_of(url))) continue;
      const bool is_managed = etcd.certificate_file == installed_path(kMachineFile);
      problem(
          "etcd",
          fmt::format("{}: {}", url,
                      response.status == 0 ? response.problem : "the member is not healthy"),
          is_managed
              ? fmt::format(
                    "let the ports {} and {} through the firewalls, and run `sudo segue cluster "
                    "install` on its machine. Two members must be running",
                    kEtcdClientPort, kEtcdPeerPort)
              : "check that this member and most others are running, and that etcd accepts "
                "the files under replication.etcd");
    }
    if (healthy > 0) finish("etcd", counted(healthy, "healthy member"));
  }

  void check_etcd_exposure() {
    if (!is_package() || !may_exist(installed_path(kEtcdFile)) || has_etcd_filter() ||
        !has_handshake_fault("/usr/bin/etcd"))
      return;
    print_finding("WARNING", "etcd",
                  "anyone who can reach the ports of this etcd can crash it (CVE-2024-24783)",
                  "run `segue cluster init --etcd-network NETWORK`, and install the bundles; see "
                  "docs/security.md#etcd");
  }

  /// Compares the memory limits of this machine's members with the memory that they can get.
  void check_memory() {
    std::map<std::string, std::uint64_t> limits;  // by id, where segue-server's is empty
    const auto add_own = [&](const auto& members) {
      for (const auto& member : members) {
        if (is_on_this_machine(member.endpoint)) limits[member.id] = member.memory_limit;
      }
    };
    add_own(config_.routers);
    add_own(config_.nodes);
    std::uint64_t total = 0;
    for (const auto& [id, limit] : limits) {
      if (limit == kAutoMemoryLimit) return finish("memory", "memory_limit follows the cgroup's");
      total += limit;
    }
    if (total == 0) return;
    limits[""] = total;
    // This command's cgroup may differ from those of the servers.
    std::uint64_t machine = usable_memory("self");
    const std::vector<RunningServer> servers = running_servers(path_);
    for (const RunningServer& server : servers)
      machine = std::max(machine, usable_memory(server.pid));
    bool is_confined = false;
    for (const auto& [pid, record] : servers) {
      const std::uint64_t usable = usable_memory(pid);
      if (usable >= machine) continue;
      is_confined = true;
      if (limits[record.id] <= usable) continue;
      problem("memory",
              fmt::format("process {} may use {}, but its cgroup allows {}", pid,
                          human_bytes(limits[record.id]), human_bytes(usable)),
              "raise the cgroup's limit, such as the service's MemoryMax, or lower memory_limit");
    }
    const std::string text = fmt::format("the servers may use {}, and this machine has {}",
                                         human_bytes(total), human_bytes(machine));
    const std::string remedy =
        has_bundle()
            ? fmt::format("run `segue cluster init --memory {}GiB`, and install the bundles",
                          std::max<std::uint64_t>(1, (machine + (512 << 20)) >> 30))
            : "change memory_limit; see docs/how-to/size-a-cluster.md#size-memory";
    // The machine may have other work, so unused memory is only a warning.
    if (total < machine / 4 && !is_confined)
      return print_finding("WARNING", "memory", text, remedy);
    if (total > machine) problem("memory", text + ", so the kernel may kill them", remedy);
    finish("memory", text);
  }

  void check_descriptors() {
    const std::uint64_t limit = server_descriptor_limit();
    const std::uint64_t needed =
        kSpareDescriptors + (has_router_ ? config_.limits.max_sessions : 0);
    if (limit < needed) {
      problem(
          "descriptors",
          fmt::format("a server may open {} files, but needs {}", grouped(limit), grouped(needed)),
          "raise LimitNOFILE in the service (or `ulimit -Hn`) and restart it, or lower "
          "limits.max_sessions");
    }
    finish("descriptors", fmt::format("a server may open {} files", grouped(limit)));
  }

  void check_disk(const NodeConfig& node) {
    // Before a node's first start, its directory does not exist.
    std::filesystem::path directory = std::filesystem::absolute(node.data_dir);
    while (!may_exist(directory)) directory = directory.parent_path();
    std::error_code error;
    const std::uint64_t free = std::filesystem::space(directory, error).available;
    // The WAL can grow by this much before a checkpoint reclaims it.
    const std::uint64_t needed =
        config_.storage.free_disk_limit + config_.storage.checkpoint_wal_bytes;
    if (free < needed) {
      problem("free space",
              fmt::format("{} has {} free, and publishes stop at {}", directory.string(),
                          human_bytes(free), human_bytes(config_.storage.free_disk_limit)),
              "enlarge the volume, delete other files on it, or consume the backlog");
    }
    if (!error)
      finish("free space", fmt::format("{} in {}", human_bytes(free), directory.string()));

    const Result<Duration> latency = sync_latency(directory);
    if (!latency) {
      return problem(
          "disk",
          fmt::format("cannot write in {}: {}", directory.string(), latency.status().message()),
          fmt::format(
              "mount it for writing, and give {} to the user of the service with `chown -R`",
              node.data_dir));
    }
    const std::string measured =
        fmt::format("a sync in {} takes {:.1f} ms", directory.string(),
                    std::chrono::duration<double, std::milli>(*latency).count());
    if (*latency > config_.replication.slow_threshold) {
      problem("disk", measured + ", and every confirm waits for one",
              "use an SSD or a volume with more IOPS. To accept this delay, raise "
              "replication.slow_threshold");
    }
    finish("disk", measured);
  }

  Console& console_;
  const std::string path_;
  const Variables variables_;  // that the package's services get at their next start
  ClusterConfig config_;
  std::map<std::string, HttpResponse> etcd_health_;  // by URL
  std::set<std::string> dead_hosts_;
  bool has_router_ = false;
  bool has_only_routers_ = false;
  std::optional<CurveKeys> cluster_keys_;             // unset if the configuration cannot be used
  std::map<std::string_view, std::size_t> problems_;  // of each check that has not finished
  std::size_t total_ = 0;
};

}  // namespace

int run_doctor(Console& console, const std::optional<std::string>& config_path) {
  // The services' user may be unable to read these.
  const Variables variables = config_path ? Variables() : service_variables();
  if (!config_path) {
    const Result<ServiceUser> user = enter_service_environment();
    if (!user) return fail(console, user.status().message() + ", or use --config", kExitUsage);
    if (::initgroups("segue", user->gid) != 0 || ::setgid(user->gid) != 0 ||
        ::setuid(user->uid) != 0)
      return fail(console, fmt::format("cannot become the user segue: {}", std::strerror(errno)),
                  kExitRefused);
  }
  return Doctor(console, config_path.value_or(installed_path(kConfigFile)), variables).run();
}

}  // namespace segue::cli
