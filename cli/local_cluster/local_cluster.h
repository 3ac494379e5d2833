#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <ios>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/local_cluster/child_process.h"
#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/config/config.h"

namespace segue::cli {

/// Runs a configuration's routers and nodes as child processes, and restarts them with exponential
/// backoff when they exit. Never runs a node that was removed from the cluster. The children are
/// killed when this object is destroyed or this process dies. Not thread-safe.
class LocalCluster {
 public:
  struct Options {
    std::string config_path;
    std::string binaries;       // directory of segue-router and segue-node
    std::string log_directory;  // each process writes its log to <id>.log in this directory
    bool restart = true;
    std::vector<std::string> node_arguments{};  // passed in addition to --config and --id
    /// If set, this etcd runs as the member "etcd". It starts first and stops last.
    std::optional<ChildProcess::Options> etcd{};
  };

  /// A process exit or start to report to the user.
  struct Event {
    enum class Kind { kDied, kStarted, kGaveUp, kRemoved };
    Kind kind;
    std::string id;
    std::string text;         // a one-line description
    int exit_code = -1;       // -1 unless the process exited normally
    std::string ending = {};  // for a process that ended: `text` without what happens next
  };

  struct Member {
    std::string id;
    bool is_router = false;
    std::string log;
    pid_t pid = -1;  // -1 while the process is not running
    std::uint32_t restarts = 0;
  };

  /// `config` must be the parsed contents of options.config_path.
  LocalCluster(const ClusterConfig& config, Options options);
  ~LocalCluster();
  LocalCluster(const LocalCluster&) = delete;
  LocalCluster& operator=(const LocalCluster&) = delete;

  /// Starts etcd, the nodes and then the routers. On failure, stops the processes already started.
  Status start();
  /// Adopts the routers and nodes that were added to the configuration. poll() starts them.
  void extend(const ClusterConfig& config);
  /// Reaps exited children and restarts those whose backoff has elapsed. Call it several times a
  /// second.
  std::vector<Event> poll(TimePoint now);
  /// Signals one process and waits for it to exit. poll() neither reports nor restarts it. Returns
  /// TIMEOUT if it does not exit in time, or PRECONDITION_FAILED if it is not running.
  Status end(const std::string& id, int signal, std::chrono::milliseconds timeout);
  /// Restarts a stopped process.
  Status start_again(const std::string& id);
  /// Sends SIGTERM to the routers, then to the nodes and then to etcd. Kills any that remain after
  /// `timeout`, or as soon as `kill_now` returns true. Returns true if none had to be killed.
  bool stop(std::chrono::milliseconds timeout, const std::function<bool()>& kill_now = {});

  std::vector<Member> members() const;
  /// Returns true if no router or node is running.
  bool none_running() const;
  /// Returns the last `lines` log lines written since the process last started.
  std::string log_tail(const std::string& id, std::size_t lines) const;

 private:
  enum class Role { kRouter, kNode, kEtcd };

  struct Slot {
    Role role = Role::kNode;
    Member member;
    std::optional<NodeConfig> node;  // set for a node
    ChildProcess::Options command;
    std::optional<ChildProcess> process;
    std::streamoff log_start = 0;  // size of the log file when the process last started
    TimePoint started;
    TimePoint restart_at;
    /// How many times in a row the process has failed. Determines the restart delay and when to
    /// give up.
    std::uint32_t failures = 0;
    bool gave_up = false;
  };

  void add(const std::string& id, std::optional<NodeConfig> node);
  Slot& add_slot(Role role, const std::string& id, ChildProcess::Options command);
  Slot* find(const std::string& id);
  Status launch(Slot& slot, TimePoint now);
  void forget_removed(std::vector<Event>& events);
  void on_death(Slot& slot, const ChildProcess::End& end, TimePoint now,
                std::vector<Event>& events);
  void signal_all(Role role, int number);
  bool wait_all(Role role, TimePoint deadline, const std::function<bool()>& kill_now);

  Options options_;
  std::vector<Slot> slots_;  // one per child process
};

/// Returns the value of the field `name` in one line of a text or JSON log, or "" if it has none.
std::string log_field(std::string_view line, std::string_view name);

/// A warning or error from a process's log.
struct LogProblem {
  std::string line;  // the log line without its timestamp
  /// The cause of the problem, taken from the last "reason" field anywhere in the log.
  std::string reason;
};

/// Returns the last warning or error in a text or JSON log. The result is empty if there is none.
LogProblem last_problem(std::string_view log);

/// Returns the directory of the running executable, which also contains the other Segue programs.
std::string own_directory();

/// Like ChildProcess::start(), but names the package to install if `command` is one of Segue's
/// servers, and only the command-line package is installed.
Result<ChildProcess> start_server(const ChildProcess::Options& command);

}  // namespace segue::cli
