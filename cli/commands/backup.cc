#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <future>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "cli/admin/layout_change.h"
#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/local_cluster/node_program.h"
#include "cli/messages/connection_session.h"
#include "cli/messages/queue_restore.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "client/wire/convert.h"
#include "common/base/random.h"
#include "common/json/writer/json_output.h"
#include "common/text/enum_text.h"

namespace segue::cli {

namespace {

constexpr const char* kBackupHelp =
    "Copies a node's queues, messages and catalog. A backup includes a manifest of file checksums. "
    "Verify it with `segue check` and restore it with `segue restore`.\n\n"
    "  segue backup DATA_DIR TARGET            back up a stopped node, or all nodes under "
    "DATA_DIR\n"
    "  segue backup --online TARGET            back up all nodes to TARGET/n1, TARGET/n2, ...\n"
    "  segue backup --online TARGET --node n1  back up one running node to TARGET\n"
    "  segue backup --status [--node n1]       show the current or latest backup\n"
    "  segue backup --cancel [--node n1]       cancel the backup and delete its files\n\n"
    "TARGET must be empty or must not exist. An offline backup runs on this machine and needs "
    "segue-node in the same directory as this program.\n\n"
    "An online backup does not block publishers or consumers. Each node writes to TARGET on its "
    "own machine, so use a shared mount to collect the files. A relative TARGET is resolved "
    "against the current directory. If storage.backup_directory is set, TARGET must be inside it. "
    "Segment copying is limited to gc.bytes_per_second on each node. The backup contains every "
    "unacknowledged durable message confirmed before it started, also one that is moving to "
    "another queue, plus a gap-free prefix of each queue's later messages. A backup of all nodes "
    "waits for shard moves to finish, and fails if a shard moves before all nodes have taken their "
    "snapshots. An automatic move is cancelled instead, and a cluster that makes such moves "
    "repeats "
    "failed snapshots.\n\n"
    "After a failure or Ctrl-C, the incomplete backups are deleted and completed backups of other "
    "nodes are kept. A node that is killed leaves files without a manifest; delete them. If this "
    "command is killed before the snapshots, the nodes abandon the backup within 5 s. Afterwards, "
    "they finish it unless you use --cancel.\n\n"
    "Exit codes: 0 success, 1 refused or failed. Offline only: 66 directory missing or unreadable; "
    "71 disk error or disk full; 73 node is running, not a data directory, or TARGET not empty.\n\n"
    "Examples:\n"
    "  segue backup --online /backup/monday\n"
    "  segue backup /var/lib/segue/n1 /backup/n1\n";

constexpr const char* kRestoreHelp =
    "Creates a node's data directory from a backup and verifies every file against the manifest. "
    "If BACKUP contains all nodes of a cluster, restores them to DATA_DIR/n1, DATA_DIR/n2, ... "
    "Each node's directory must be empty or must not exist, and nothing is restored on failure. "
    "Start the nodes with the node ids, cluster name and shard count recorded in the backup. A "
    "restored node connects only to the nodes in its configuration, so list them all. With "
    "replication, a restored cluster serves no shard until you run `segue cluster recover`.\n\n"
    "A cluster's backup is refused if it lacks a node, mixes different backups, or has no catalog "
    "that lists the nodes. To restore each node on its own machine, specify its subdirectory, and "
    "compare the backup id that each restore prints.\n\n"
    "With --queue, restores one queue into the running cluster instead, with its delayed messages "
    "and bindings. If the queue exists, the messages are added to it, so repeating the command "
    "duplicates them. Requires an administrator, and room in $TMPDIR (default: /var/tmp) for a "
    "copy of the node's backup and of the queue. Exits with 1 if a binding cannot be restored.\n\n"
    "Reads the backup on this machine, and needs segue-node in the same directory as this "
    "program.\n\n"
    "Exit codes: 0 success; 1 backup is corrupt, incomplete or mixed; 66 BACKUP missing or "
    "unreadable; 71 disk error or disk full; 73 DATA_DIR not empty or in use, or BACKUP is not a "
    "backup.\n\n"
    "Examples:\n"
    "  segue restore /backup/monday /var/lib/segue\n"
    "  segue restore /backup/monday/n1 /var/lib/segue/n1\n"
    "  segue restore /backup/monday --queue orders\n";

constexpr int kBackupPollMs = 100;
constexpr int kBackupAttempts = 5;
// Limits the wait for replicas to settle, which takes indefinitely if a disk is full or etcd is
// down.
constexpr std::chrono::seconds kSettleWait{30};

v1::Request backup_request(v1::NodeBackup::Action action, const std::string& node) {
  v1::Request request;
  request.mutable_node_backup()->set_action(action);
  request.mutable_node_backup()->set_node(node);
  return request;
}

/// One node's part of an online backup.
struct BackupPart {
  std::string node;
  std::string directory;
  v1::NodeBackupOk state{};  // as last reported

  bool is_running() const { return state.state() == v1::NodeBackupOk::STATE_RUNNING; }
  bool is_busy() const { return is_running() && !state.waiting(); }
  bool is_done() const { return state.state() == v1::NodeBackupOk::STATE_DONE; }
};

/// Takes the nodes through the steps that v1::NodeBackup describes. The functions print their
/// errors, and return an exit code.
class BackupSteps {
 public:
  /// The last of `parts` must be that of the catalog leader. The arguments must outlive this
  /// object.
  BackupSteps(Console& console, client::Admin& admin, std::span<BackupPart> parts, std::uint64_t id)
      : console_(console), admin_(admin), parts_(parts), id_(id) {}

  /// `layout` is the cluster's status before the backup. After a failure, calls cancel().
  int run(const v1::ClusterStatusOk& layout) {
    const int code =
        parts_.size() == 1 ? step(v1::NodeBackup::ACTION_START, parts_) : run_together(layout);
    console_.end_progress();
    if (code != kExitOk) cancel();
    return code;
  }

  /// Returns true if run() has failed only because its snapshots were disturbed, and left no files.
  bool may_repeat() const { return may_repeat_; }

 private:
  using Replies = std::vector<std::pair<BackupPart*, std::future<client::Result<v1::Reply>>>>;

  int run_together(const v1::ClusterStatusOk& layout) {
    int code = step(v1::NodeBackup::ACTION_PREPARE, parts_);
    is_prepared_ = code == kExitOk;
    if (code == kExitOk) code = step(v1::NodeBackup::ACTION_HOLD, parts_);
    // The catalog leader comes last, because its catalog must know the queues of all other nodes.
    if (code == kExitOk)
      code = step(v1::NodeBackup::ACTION_SNAPSHOT, parts_.first(parts_.size() - 1));
    if (code == kExitOk) code = step(v1::NodeBackup::ACTION_SNAPSHOT, parts_.last(1));
    if (code == kExitOk) code = verify_layout(layout);
    return code == kExitOk ? step(v1::NodeBackup::ACTION_COPY, parts_) : code;
  }

  /// Sends `action` to `parts`, and waits until each has finished or needs the next action.
  int step(v1::NodeBackup::Action action, std::span<BackupPart> parts) {
    int code = receive(send(action, parts));
    while (code == kExitOk && std::ranges::any_of(parts, &BackupPart::is_busy)) {
      show_progress();
      console_.wait_readable(-1, kBackupPollMs);
      if (console_.stop_requested()) return kExitInterrupted;
      code = receive(send(v1::NodeBackup::ACTION_STATUS, parts));
    }
    return code;
  }

  Replies send(v1::NodeBackup::Action action, std::span<BackupPart> parts) {
    const bool begins =
        action == v1::NodeBackup::ACTION_START || action == v1::NodeBackup::ACTION_PREPARE;
    Replies replies;
    for (BackupPart& part : parts) {
      if (!begins && !part.is_running()) continue;
      v1::Request request = backup_request(action, part.node);
      request.mutable_node_backup()->set_id(id_);
      if (begins) request.mutable_node_backup()->set_target(part.directory);
      replies.emplace_back(&part, call_async(admin_, std::move(request)));
    }
    return replies;
  }

  /// Stores all replies, and reports the first failure.
  int receive(Replies replies) {
    int code = kExitOk;
    for (auto& [part, future] : replies) {
      const client::Result<v1::Reply> reply = future.get();
      if (reply && reply->node_backup_ok().id() == id_) part->state = reply->node_backup_ok();
      if (code == kExitOk) code = report_failure(*part, reply);
    }
    return code;
  }

  int report_failure(const BackupPart& part, const client::Result<v1::Reply>& reply) {
    if (reply && reply->node_backup_ok().id() == id_ && !part.state.has_failure()) return kExitOk;
    console_.end_progress();
    const std::string what = "back up node " + part.node;
    const client::Error failure = reply ? client::from_wire(part.state.failure()) : reply.error();
    may_repeat_ = is_prepared_ && failure.code == client::ErrorCode::kPreconditionFailed;
    if (!reply) return report(console_, what, reply.error());
    if (reply->node_backup_ok().id() != id_) {
      console_.note(fmt::format("segue: cannot {}: the node restarted", what));
      return kExitRefused;
    }
    if (failure.code != client::ErrorCode::kConnectionForced)
      return report(console_, what, failure);
    console_.note(
        fmt::format("segue: cannot {}: {} by another client", what, printable(failure.text)));
    return kExitRefused;
  }

  /// Fails if a shard has begun to move, because it could be missing from the snapshots of both its
  /// source and its target. Moves after the snapshots do no harm.
  int verify_layout(const v1::ClusterStatusOk& before) {
    const auto current = cluster_status(admin_);
    std::string problem = current ? layout_change(before, *current) : current.error().to_string();
    if (problem.empty() && layout_is_changing(*current)) problem = "a shard has begun to move";
    if (problem.empty()) return kExitOk;
    may_repeat_ = current.is_ok();
    console_.end_progress();
    console_.note(fmt::format("segue: cannot back up the cluster consistently: {}; try again",
                              printable(problem)));
    return kExitRefused;
  }

  /// Cancels the running parts, waits until their files are deleted, and names those that remain.
  void cancel() {
    std::vector<const BackupPart*> remaining;
    auto action = v1::NodeBackup::ACTION_CANCEL;
    while (std::ranges::any_of(parts_, &BackupPart::is_running) && !console_.stop_again()) {
      if (action == v1::NodeBackup::ACTION_STATUS) console_.wait_readable(-1, kBackupPollMs);
      for (auto& [part, future] :
           send(std::exchange(action, v1::NodeBackup::ACTION_STATUS), parts_)) {
        const client::Result<v1::Reply> reply = future.get();
        const bool is_known = reply && reply->node_backup_ok().id() == id_;
        part->state = is_known ? reply->node_backup_ok() : v1::NodeBackupOk();
        if (!is_known) remaining.push_back(part);
      }
    }
    for (const BackupPart& part : parts_) {
      if (part.is_running() || part.is_done()) remaining.push_back(&part);
    }
    may_repeat_ &= remaining.empty() && !console_.stop_requested();
    if (remaining.empty() && console_.stop_requested())
      console_.note("segue: interrupted; no files were left");
    for (const BackupPart* part : remaining) {
      console_.note(fmt::format("segue: node {} may have left files; delete {}",
                                printable(part->node), printable(part->directory)));
    }
  }

  void show_progress() {
    std::uint64_t copied = 0;
    std::uint64_t total = 0;
    for (const BackupPart& part : parts_) {
      copied += part.state.copied_bytes();
      total += part.state.total_bytes();
    }
    console_.progress(fmt::format("copied {} of {}", human_bytes(copied), human_bytes(total)));
  }

  Console& console_;
  client::Admin& admin_;
  const std::span<BackupPart> parts_;
  const std::uint64_t id_;
  bool is_prepared_ = false;
  bool may_repeat_ = false;
};

class BackupCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (status_ || cancel_) return check_query();
    if (first_.empty()) {
      return usage_error("specify DATA_DIR and TARGET, or --online and TARGET");
    }
    if (online_ && second_.empty()) return Status::ok();
    if (online_) {
      return usage_error("--online takes only TARGET, not DATA_DIR");
    }
    if (!node_.empty()) {
      return usage_error("--node requires --online, --status or --cancel");
    }
    if (!second_.empty()) return Status::ok();
    return usage_error("TARGET is missing: specify DATA_DIR and TARGET, or --online and TARGET");
  }

  int run(Console& console) override {
    if (online_ || status_ || cancel_) return SessionCommand::run(console);
    std::vector<std::string> arguments{"--back-up=" + first_, "--to=" + second_};
    if (json_) arguments.emplace_back("--json");
    return run_node_program(console, std::move(arguments));
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(
        first_, {"DATA_DIR", "a node's data directory or its parent; omit with --online", false});
    options.positional(second_, {"TARGET", "the directory to write to", false});
    options.flag(online_, {"online", 0, "", "back up running nodes"});
    options.flag(status_, {"status", 0, "", "show each node's current or latest backup"});
    options.flag(cancel_, {"cancel", 0, "", "cancel running backups"});
    options.text(node_, {"node", 0, "ID", "limit --online, --status or --cancel to this node"});
    declare_json(options);
  }

  int run_with(Console& console, client::Connection& connection) override {
    for (int attempt = 1;; ++attempt) {
      const Outcome outcome = run_once(console, connection);
      if (!outcome.may_repeat || attempt == kBackupAttempts) return outcome.code;
      console.note("segue: starting the backup again");
    }
  }

 private:
  struct Outcome {
    int code = kExitOk;
    bool may_repeat = false;
  };

  Outcome run_once(Console& console, client::Connection& connection) const {
    const bool whole_cluster = online_ && node_.empty();
    const auto cluster =
        whole_cluster ? wait_for_moves(console, connection) : cluster_status(connection.admin());
    if (!cluster) return {report(console, "get the cluster status", cluster.error())};
    if (console.stop_requested()) return {kExitInterrupted};
    std::vector<std::string> nodes;
    for (const auto& node : cluster->nodes()) {
      if (whole_cluster && !node.connected()) {
        console.note(
            fmt::format("segue: cannot back up the cluster: node {} is down; start it, or back up "
                        "the other nodes with --node",
                        printable(node.id())));
        return {kExitRefused};
      }
      if (node.id() != cluster->catalog_leader()) nodes.push_back(node.id());
    }
    nodes.push_back(cluster->catalog_leader());
    if (!node_.empty()) nodes = {node_};
    if (status_ || cancel_) return {query_nodes(console, connection, nodes)};
    std::error_code error;
    const auto absolute_path = std::filesystem::absolute(first_, error);
    if (error) {
      console.note(fmt::format("segue: cannot resolve '{}': {}; use an absolute path",
                               printable(first_), error.message()));
      return {kExitUsage};
    }
    std::string target = absolute_path.lexically_normal().string();
    while (target.size() > 1 && target.back() == '/') target.pop_back();
    // No move fails the backup of one node, but a shard could slip between it and the next node's.
    if (!whole_cluster) interrupt_balancing(connection, *cluster);
    std::vector<BackupPart> parts;
    for (const std::string& node : nodes)
      parts.push_back({node, node_.empty() ? fmt::format("{}/{}", target, node) : target});
    BackupSteps steps(console, connection.admin(), parts, id_);
    const int code = steps.run(*cluster);
    if (code == kExitOk) print_parts(console, parts);
    // An automatic move can still start just before the nodes report this backup.
    return {code, steps.may_repeat() && cluster->balances_automatically()};
  }

  void print_parts(Console& console, const std::vector<BackupPart>& parts) const {
    JsonWriter json;
    json.begin_array();
    for (const auto& [node, directory, result] : parts) {
      if (json_) {
        json.begin_object().field("node", node).field("directory", directory);
        json.field("backup_id", fmt::format("{:016x}", id_));
        json.field("files", result.files()).field("bytes", result.copied_bytes()).end_object();
      } else {
        console.write(fmt::format("backup of node {}: {}, {}, in {}\n", printable(node),
                                  counted(result.files(), "file"),
                                  human_bytes(result.copied_bytes()), printable(directory)));
      }
    }
    console.write(json_ ? json.end_array().take() + "\n" : fmt::format("backup id {:016x}\n", id_));
  }

  Status check_query() const {
    if (status_ && cancel_) {
      return usage_error("--status and --cancel are mutually exclusive");
    }
    if (online_ || !first_.empty()) {
      return usage_error(fmt::format("{} cannot be combined with --online or a directory",
                                     status_ ? "--status" : "--cancel"));
    }
    return Status::ok();
  }

  /// Returns the cluster's status once nothing is moving. Returns earlier after an interrupt, or if
  /// a node is down, because its moves cannot finish. Cancels an automatic move, and delays the
  /// next one until the nodes report the backup.
  static client::Result<v1::ClusterStatusOk> wait_for_moves(Console& console,
                                                            client::Connection& connection) {
    const auto deadline = std::chrono::steady_clock::now() + kSettleWait;
    for (bool first = true;; first = false) {
      auto cluster = cluster_status(connection.admin());
      if (cluster && (first || can_cancel_automatic_move(*cluster)) &&
          interrupt_balancing(connection, *cluster))
        cluster = cluster_status(connection.admin());
      if (!cluster || console.stop_requested() ||
          !std::ranges::all_of(cluster->nodes(), &v1::NodeDescription::connected)) {
        return cluster;
      }
      const bool awaits_replicas =
          cluster->balances_automatically() && cluster->catalog_available() &&
          replicas_are_settling(*cluster) && std::chrono::steady_clock::now() < deadline;
      if (!layout_is_changing(*cluster) && !awaits_replicas) return cluster;
      if (first) console.note("segue: waiting for shard moves to finish; see `segue shard list`");
      console.wait_readable(-1, kBackupPollMs);
    }
  }

  /// Returns true if it has interrupted the balancing. A failure is no error, because a backup
  /// needs no catalog leader, and no move starts without one.
  static bool interrupt_balancing(client::Connection& connection,
                                  const v1::ClusterStatusOk& cluster) {
    v1::ClusterChange change;
    change.set_interrupts_balancing(true);
    return cluster.balances_automatically() && cluster.catalog_available() &&
           change_cluster(connection.admin(), change).is_ok();
  }

  /// Runs --status or --cancel on each node, continuing past unreachable nodes.
  int query_nodes(Console& console, client::Connection& connection,
                  const std::vector<std::string>& nodes) const {
    int code = kExitOk;
    JsonWriter json;
    json.begin_array();
    for (const std::string& node : nodes) {
      const auto action = cancel_ ? v1::NodeBackup::ACTION_CANCEL : v1::NodeBackup::ACTION_STATUS;
      const auto reply = call(connection.admin(), backup_request(action, node));
      if (!reply) {
        code = report(console, fmt::format("query node {}", node), reply.error());
        continue;
      }
      const v1::NodeBackupOk* const backup = &reply->node_backup_ok();
      if (!json_) {
        console.write(fmt::format("node {}: {}\n", printable(node), text_of(*backup)));
        continue;
      }
      json.begin_object().field("node", node);
      json.field("state", enum_text(v1::NodeBackupOk::State_Name(backup->state())));
      if (backup->state() != v1::NodeBackupOk::STATE_NONE) {
        json.field("directory", backup->target()).field("files", backup->files());
        json.field("bytes", backup->copied_bytes()).field("total_bytes", backup->total_bytes());
      }
      if (backup->has_failure()) json.field("failure", backup->failure().text());
      json.end_object();
    }
    if (json_) console.write(json.end_array().take() + "\n");
    return code;
  }

  std::string text_of(const v1::NodeBackupOk& backup) const {
    const std::string where = printable(backup.target());
    switch (backup.state()) {
      case v1::NodeBackupOk::STATE_RUNNING:
        return fmt::format("{}{}, {} of {}", cancel_ ? "cancelling the backup to " : "copying to ",
                           where, human_bytes(backup.copied_bytes()),
                           human_bytes(backup.total_bytes()));
      case v1::NodeBackupOk::STATE_DONE:
        return fmt::format("finished its backup in {}: {}, {}", where,
                           counted(backup.files(), "file"), human_bytes(backup.copied_bytes()));
      case v1::NodeBackupOk::STATE_FAILED:
        return fmt::format("did not finish its backup in {}{}", where,
                           backup.has_failure() ? ": " + printable(backup.failure().text()) : "");
      default:
        break;
    }
    return "no backup since the node started";
  }

  // Recorded in each node's manifest, so that parts of different backups can be told apart.
  const std::uint64_t id_ = SystemRandom().next_u64();
  std::string first_;
  std::string second_;
  std::string node_;
  bool online_ = false;
  bool status_ = false;
  bool cancel_ = false;
};

class RestoreCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (directory_.empty() == queue_.empty())
      return usage_error("specify either DATA_DIR or --queue");
    return {};
  }

  int run(Console& console) override {
    if (!queue_.empty()) return SessionCommand::run(console);
    std::vector<std::string> arguments{"--restore=" + backup_, "--to=" + directory_};
    if (json_) arguments.emplace_back("--json");
    return run_node_program(console, std::move(arguments));
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(backup_, {"BACKUP", "the backup of a cluster or of one node"});
    options.positional(directory_, {"DATA_DIR", "the data directory to create", false});
    options.text(queue_,
                 {"queue", 'q', "NAME", "restore only this queue, into the running cluster"});
    declare_json(options, "print JSON; not with --queue");
    options.exclusive("queue", "json");
  }
  std::string queue() const override { return queue_; }
  client::ConnectionOptions connection_options() const override {
    return ConnectionSession::connection_options();
  }

  int run_with(Console& console, client::Connection& connection) override {
    // Unlike /tmp, /var/tmp is on a disk.
    const std::string parent = environment("TMPDIR").value_or("/var/tmp");
    std::string scratch = parent + "/segue-restore-XXXXXX";
    if (::mkdtemp(scratch.data()) == nullptr) {
      return fail(console,
                  fmt::format("cannot create a directory in {}: {}; set TMPDIR to another one",
                              parent, std::strerror(errno)),
                  kExitInputOutput);
    }
    int code = run_node_program(console, {"--restore=" + backup_, "--queue=" + queue_,
                                          "--vhost=" + session_options_.home(), "--to=" + scratch});
    if (code == kExitOk) code = restore_queue(console, connection, scratch + "/queue");
    std::error_code ignored;
    std::filesystem::remove_all(scratch, ignored);
    return code;
  }

 private:
  std::string backup_;
  std::string directory_;
  std::string queue_;
};

}  // namespace

std::vector<CommandEntry> backup_commands() {
  return {
      {"backup", "back up a cluster or a node, online or offline", kBackupHelp,
       make_command<BackupCommand>},
      {"restore", "restore a cluster, a node or a queue from a backup", kRestoreHelp,
       make_command<RestoreCommand>},
  };
}

}  // namespace segue::cli
