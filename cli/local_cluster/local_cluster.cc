#include "cli/local_cluster/local_cluster.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <sstream>

#include "cli/local_cluster/cluster_plan.h"

namespace segue::cli {

namespace {

using std::chrono::milliseconds;

// A process that ran for this long has its failure count reset.
constexpr std::chrono::seconds kStableUptime{30};
constexpr std::uint32_t kMaxFailures = 6;

// Returns the restart backoff: 0.5 s, 1 s, 2 s, up to 8 s.
Duration restart_backoff(std::uint32_t failures) {
  return milliseconds(500) * (1u << std::min(failures - 1, 4u));
}

// Returns true for exit codes that a restart cannot fix, such as a configuration error.
bool is_permanent_failure(const ChildProcess::End& end) {
  return end.signal == 0 && (end.exit_code == 64 || end.exit_code == 73 || end.exit_code == 78 ||
                             end.exit_code == 127);
}

}  // namespace

std::string log_field(std::string_view line, std::string_view name) {
  std::string value;
  for (const std::string& key : {fmt::format(" {}=", name), fmt::format("\"{}\":", name)}) {
    const std::size_t at = line.find(key);
    if (at == line.npos) continue;
    std::istringstream(std::string(line.substr(at + key.size()))) >> std::quoted(value);
    break;
  }
  return value;
}

LogProblem last_problem(std::string_view log) {
  // Returns the rest of the line from the last occurrence of any marker.
  const auto from_last = [log](std::initializer_list<std::string_view> markers) {
    std::string_view rest;
    for (const std::string_view marker : markers) {
      const std::size_t at = log.rfind(marker);
      if (at != log.npos && (rest.empty() || log.size() - at < rest.size())) rest = log.substr(at);
    }
    return std::string(rest.substr(0, rest.find('\n')));
  };
  LogProblem problem;
  problem.line =
      from_last({" WARN ", " ERROR ", ",\"level\":\"WARN\"", ",\"level\":\"ERROR\""}).erase(0, 1);
  const std::string field = from_last({"reason=\"", "\"reason\":\""});
  std::istringstream value(field.substr(field.find_first_of("=:") + 1));
  value >> std::quoted(problem.reason);
  return problem;
}

std::string own_directory() {
  char path[PATH_MAX];
  const ssize_t size = ::readlink("/proc/self/exe", path, sizeof path);
  if (size <= 0) return ".";
  const std::string text(path, static_cast<std::size_t>(size));
  return text.substr(0, text.rfind('/'));
}

Result<ChildProcess> start_server(const ChildProcess::Options& command) {
  Result<ChildProcess> process = ChildProcess::start(command);
  const bool is_packaged = command.program.starts_with("/usr/bin/segue-");
  if (process || !is_packaged || ::access(command.program.c_str(), X_OK) == 0) return process;
  return Status(process.status().code(),
                process.status().message() + "; install the package segue");
}

LocalCluster::LocalCluster(const ClusterConfig& config, Options options)
    : options_(std::move(options)) {
  if (options_.etcd) add_slot(Role::kEtcd, "etcd", *options_.etcd);
  extend(config);
}

LocalCluster::~LocalCluster() {
  stop(milliseconds(0));
}

void LocalCluster::extend(const ClusterConfig& config) {
  for (const NodeConfig& node : config.nodes) {
    if (!was_removed(node)) add(node.id, node);
  }
  for (const RouterConfig& router : config.routers) add(router.id, std::nullopt);
}

void LocalCluster::add(const std::string& id, std::optional<NodeConfig> node) {
  if (find(id) != nullptr) return;
  ChildProcess::Options command;
  command.program = options_.binaries + (node ? "/segue-node" : "/segue-router");
  command.arguments = {"--config", options_.config_path, "--id", id};
  if (node) {
    command.arguments.insert(command.arguments.end(), options_.node_arguments.begin(),
                             options_.node_arguments.end());
  }
  Slot& slot = add_slot(node ? Role::kNode : Role::kRouter, id, std::move(command));
  slot.node = std::move(node);
}

LocalCluster::Slot& LocalCluster::add_slot(Role role, const std::string& id,
                                           ChildProcess::Options command) {
  Slot slot;
  slot.role = role;
  slot.member.id = id;
  slot.member.is_router = role == Role::kRouter;
  if (!options_.log_directory.empty())
    slot.member.log = fmt::format("{}/{}.log", options_.log_directory, id);
  slot.command = std::move(command);
  slot.command.log = slot.member.log;
  return slots_.emplace_back(std::move(slot));
}

Status LocalCluster::launch(Slot& slot, TimePoint now) {
  slot.process.reset();
  std::error_code error;
  const std::uintmax_t size = std::filesystem::file_size(slot.member.log, error);
  slot.log_start = error ? 0 : static_cast<std::streamoff>(size);
  SEGUE_ASSIGN_OR_RETURN(process, start_server(slot.command));
  slot.process = std::move(process);
  slot.member.pid = slot.process->pid();
  slot.started = now;
  return Status::ok();
}

Status LocalCluster::start() {
  const TimePoint now = SystemClock().now();
  for (Slot& slot : slots_) {
    Status status = launch(slot, now);
    if (!status.is_ok()) {
      stop(std::chrono::seconds(1));
      return status;
    }
  }
  return Status::ok();
}

void LocalCluster::on_death(Slot& slot, const ChildProcess::End& end, TimePoint now,
                            std::vector<Event>& events) {
  if (now - slot.started > kStableUptime) slot.failures = 0;
  ++slot.failures;
  slot.process.reset();
  slot.member.pid = -1;
  const std::string kind = slot.member.is_router ? "router " : slot.node ? "node " : "";
  const std::string ending = fmt::format("{}{} ended: {}", kind, slot.member.id, end.text());
  std::string text = ending;
  slot.gave_up = !options_.restart || is_permanent_failure(end) || slot.failures >= kMaxFailures;
  if (!slot.gave_up) {
    const Duration backoff = restart_backoff(slot.failures);
    slot.restart_at = now + backoff;
    text += fmt::format("; restarting in {} ms",
                        std::chrono::duration_cast<milliseconds>(backoff).count());
  } else if (options_.restart && !is_permanent_failure(end)) {
    text += fmt::format("; giving up after {} consecutive failures", slot.failures);
  }
  events.push_back({slot.gave_up ? Event::Kind::kGaveUp : Event::Kind::kDied, slot.member.id,
                    std::move(text), end.signal == 0 ? end.exit_code : -1, ending});
}

void LocalCluster::forget_removed(std::vector<Event>& events) {
  std::erase_if(slots_, [&](const Slot& slot) {
    if (!slot.node || (slot.process && slot.process->running()) || !was_removed(*slot.node))
      return false;
    events.push_back({Event::Kind::kRemoved, slot.member.id,
                      fmt::format("node {} was removed from the cluster; {} can be deleted",
                                  slot.member.id, slot.node->data_dir)});
    return true;
  });
}

std::vector<LocalCluster::Event> LocalCluster::poll(TimePoint now) {
  std::vector<Event> events;
  for (Slot& slot : slots_) {
    if (slot.process) slot.process->poll();
  }
  forget_removed(events);
  for (Slot& slot : slots_) {
    if (slot.process) {
      if (!slot.process->running()) on_death(slot, *slot.process->poll(), now, events);
    } else if (!slot.gave_up && now >= slot.restart_at) {
      if (slot.failures > 0) ++slot.member.restarts;
      const char* const verb = slot.failures > 0 ? "restarted" : "started";
      const Status status = launch(slot, now);
      slot.gave_up = !status.is_ok();
      events.push_back(
          {status.is_ok() ? Event::Kind::kStarted : Event::Kind::kGaveUp, slot.member.id,
           status.is_ok() ? fmt::format("{} {}, pid {}", slot.member.id, verb, slot.member.pid)
                          : status.message()});
    }
  }
  return events;
}

LocalCluster::Slot* LocalCluster::find(const std::string& id) {
  const auto at = std::find_if(slots_.begin(), slots_.end(),
                               [&](const Slot& slot) { return slot.member.id == id; });
  return at == slots_.end() ? nullptr : &*at;
}

Status LocalCluster::end(const std::string& id, int signal, milliseconds timeout) {
  Slot* slot = find(id);
  if (slot == nullptr || !slot->process || slot->process->poll()) {
    return Status(Code::kPreconditionFailed, id + " is not running");
  }
  slot->process->signal(signal);
  if (!slot->process->wait(static_cast<int>(timeout.count()))) {
    return Status(Code::kTimeout, fmt::format("{} did not end within {} ms of signal {}", id,
                                              timeout.count(), signal));
  }
  slot->process.reset();
  slot->member.pid = -1;
  slot->gave_up = true;
  return Status::ok();
}

Status LocalCluster::start_again(const std::string& id) {
  Slot* slot = find(id);
  if (slot == nullptr || slot->process) {
    return Status(Code::kPreconditionFailed, id + " is unknown or already running");
  }
  SEGUE_RETURN_IF_ERROR(launch(*slot, SystemClock().now()));
  ++slot->member.restarts;
  slot->failures = 0;
  slot->gave_up = false;
  return Status::ok();
}

void LocalCluster::signal_all(Role role, int number) {
  for (Slot& slot : slots_) {
    if (slot.process && slot.role == role) slot.process->signal(number);
  }
}

bool LocalCluster::wait_all(Role role, TimePoint deadline, const std::function<bool()>& kill_now) {
  const SystemClock clock;
  for (Slot& slot : slots_) {
    if (slot.role != role) continue;
    while (slot.process && !slot.process->wait(50)) {
      if (clock.now() >= deadline || (kill_now && kill_now())) return false;
    }
    slot.process.reset();
    slot.member.pid = -1;
  }
  return true;
}

bool LocalCluster::stop(milliseconds timeout, const std::function<bool()>& kill_now) {
  const TimePoint deadline = SystemClock().now() + timeout;
  bool clean = true;
  // Stop the routers first, so that they can finish pending requests while the nodes are still up.
  for (const Role role : {Role::kRouter, Role::kNode, Role::kEtcd}) {
    signal_all(role, SIGTERM);
    if (timeout.count() > 0 && clean) clean = wait_all(role, deadline, kill_now);
  }
  for (Slot& slot : slots_) {
    if (slot.process && slot.process->poll()) slot.process.reset();
    if (slot.process) clean = false;
    slot.process.reset();  // ~ChildProcess kills and reaps a process that is still running
    slot.member.pid = -1;
    slot.gave_up = true;
  }
  return clean;
}

std::vector<LocalCluster::Member> LocalCluster::members() const {
  std::vector<Member> members;
  for (const Slot& slot : slots_) members.push_back(slot.member);
  return members;
}

bool LocalCluster::none_running() const {
  return std::none_of(slots_.begin(), slots_.end(),
                      [](const Slot& slot) { return slot.process && slot.role != Role::kEtcd; });
}

std::string LocalCluster::log_tail(const std::string& id, std::size_t lines) const {
  constexpr std::streamoff kMaxTailBytes = 16 << 10;
  for (const Slot& slot : slots_) {
    if (slot.member.id != id || slot.member.log.empty()) continue;
    std::ifstream file(slot.member.log, std::ios::binary | std::ios::ate);
    if (!file) return {};
    const std::streamoff size = file.tellg();
    file.seekg(std::max(slot.log_start, size - kMaxTailBytes));
    std::string text((std::istreambuf_iterator<char>(file)), {});
    std::size_t from = text.size();
    for (std::size_t i = 0; i <= lines && from != std::string::npos && from > 0; ++i) {
      from = text.rfind('\n', from - 1);
    }
    return from == std::string::npos || text.empty() ? text : text.substr(from + 1);
  }
  return {};
}

}  // namespace segue::cli
