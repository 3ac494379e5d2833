#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <utility>

#include "cli/admin/change_command.h"
#include "cli/admin/client_balance.h"
#include "cli/admin/cluster_report.h"
#include "cli/admin/move_progress.h"
#include "cli/commands/commands.h"
#include "cli/terminal/exit_codes.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

class ShardList final : public DiagnosticCommand {
 protected:
  void declare_options(OptionTable& options) override { declare_json(options); }

  int run_with(Console& console, client::Connection& connection) override {
    const auto cluster = shard_status(connection.admin());
    if (!cluster) return report(console, "list the shards", cluster.error());
    console.write(json_ ? json_array(cluster->shards(), shard_json) + "\n" : shards_text(*cluster));
    if (const auto moves = pending_moves(*cluster); !json_ && !moves.empty()) {
      console.write(fmt::format("\nPending moves: {}\n", progress_of({}, moves, *cluster).text()));
    }
    return kExitOk;
  }
};

class ShardMove final : public ChangeCommand {
 public:
  ShardMove() : ChangeCommand("move the shard") {}

  Status check(const OptionTable& options) override {
    const Result<std::uint64_t> number = parse_number(shard_text_, 0, UINT32_MAX);
    if (!number) return usage_error("argument SHARD: " + number.status().message());
    shard_ = static_cast<std::uint32_t>(*number);
    if (!cancel_ && target_.empty()) return usage_error("specify the target NODE, or --cancel");
    return ChangeCommand::check(options);
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(shard_text_, {"SHARD", "the shard's number"});
    options.positional(target_, {"NODE", "the target node", false});
    declare_move_options(options, "cancel the shard's move, unless it has finished");
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    if (!cancel_) {
      client::add_move(change_, shard_, target_);
    } else if (std::cmp_greater_equal(shard_, cluster.shards_size()) ||
               cluster.shards()[shard_].placement().has_move()) {
      change_.add_cancel_move(shard_);
    }
    return {};
  }

 private:
  std::string shard_text_;
  std::uint32_t shard_ = 0;
  std::string target_;
};

class ShardGrow final : public ChangeCommand {
 public:
  ShardGrow() : ChangeCommand("add shards") {}

  Status check(const OptionTable& options) override {
    const Result<std::uint64_t> number = parse_number(count_text_, 1, kMaxShards);
    if (!number) return usage_error("argument TOTAL: " + number.status().message());
    change_.set_shard_count(static_cast<std::uint32_t>(*number));
    return ChangeCommand::check(options);
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(count_text_, {"TOTAL", "the number of shards that the cluster will have"});
    options.flag(plan_, {"dry-run", 0, "", "check the change without making it"});
    declare_json(options);
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    if (change_.shard_count() == cluster.shard_count()) change_.clear_shard_count();
    return {};
  }

 private:
  std::string count_text_;
};

class Rebalance final : public ChangeCommand {
 public:
  Rebalance() : ChangeCommand("rebalance") {}

  Status check(const OptionTable& options) override {
    if (plan_ + apply_ + cancel_ != 1)
      return usage_error("specify one of --dry-run, --apply and --cancel");
    return ChangeCommand::check(options);
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.flag(plan_, {"dry-run", 0, "", "show the moves without starting them"});
    options.flag(apply_, {"apply", 0, "", "start the moves"});
    declare_move_options(options, "cancel all moves, except those that drain a node");
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    change_.set_rebalance(!cancel_);
    if (!cancel_) return {};
    for (const v1::PlannedMove& move : pending_moves(cluster)) {
      const v1::NodeDescription* source = find_node(cluster, move.source());
      if (source == nullptr || !source->draining()) change_.add_cancel_move(move.shard());
    }
    return {};
  }

  int run_with(Console& console, client::Connection& connection) override {
    const int code = ChangeCommand::run_with(console, connection);
    if (code != kExitOk || cancel_) return code;
    console.flush();
    const client::Status balanced = balance_clients(console, connection, plan_);
    return balanced ? kExitOk : report(console, "spread the clients", balanced.error());
  }

 private:
  bool apply_ = false;
};

}  // namespace

std::vector<CommandEntry> shard_commands() {
  return {
      {"shard list", "list the shards with their nodes, sizes and moves",
       "SIZE is the approximate amount that a move would copy. MOVE shows the progress of a "
       "move, or why the last one failed. `segue queue show` names a queue's shard.\n\n"
       "In a replicated cluster, HOME is the preferred leader, and IN SYNC lists the replicas that "
       "have every confirmed message. LAG counts the log entries that the slowest replica lacks. A "
       "DEGRADED shard is served with fewer in-sync replicas than replication.factor.\n\n"
       "Example:\n"
       "  segue shard list --json\n",
       make_command<ShardList>},
      {"shard move", "move a shard to another node",
       "The shard stays in service while it is copied, and pauses briefly at the end. The move "
       "continues if this command or any process is restarted. Repeating the command with a "
       "different "
       "node or rate restarts the copy. For a replicated shard, NODE becomes the home and the "
       "leader, and nothing is copied if it already has a replica.\n\n"
       "Examples:\n"
       "  segue shard move 7 n2 --wait --rate 100MiB\n"
       "  segue shard move 7 --cancel\n",
       make_command<ShardMove>},
      {"shard grow", "raise the number of shards",
       "Adds empty shards to the running nodes that have the fewest. New queues and partitions use "
       "them, and existing queues stay where they are. Shards cannot be removed again.\n\n"
       "Example:\n"
       "  segue shard grow 64\n",
       make_command<ShardGrow>},
  };
}

CommandEntry rebalance_command() {
  return {"rebalance", "spread shards over nodes, and clients over routers",
          "Evens out the shard counts by moving the smallest shards. Large shards move only off a "
          "node that stores far more than the average. Nodes without free space are skipped. The "
          "moves continue if this command or any process is restarted.\n\n"
          "Then asks the surplus native clients of busy routers to reconnect with their "
          "running jobs, in up to 8 rounds. Clients with temporary queues, or with exclusive or "
          "single active consumers, are left alone.\n\n"
          "Examples:\n"
          "  segue rebalance --dry-run\n"
          "  segue rebalance --apply --wait\n",
          make_command<Rebalance>};
}

}  // namespace segue::cli
