#include <fmt/format.h>

#include <cstdint>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/admin/change_command.h"
#include "cli/admin/client_balance.h"
#include "cli/admin/cluster_report.h"
#include "cli/admin/move_progress.h"
#include "cli/commands/commands.h"
#include "cli/terminal/exit_codes.h"
#include "common/catalog/replica_sets.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

Result<std::uint32_t> parse_shard(const std::string& text) {
  const Result<std::uint64_t> number = parse_number(text, 0, UINT32_MAX);
  if (!number) return usage_error("argument SHARD: " + number.status().message());
  return static_cast<std::uint32_t>(*number);
}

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
    SEGUE_ASSIGN_OR_RETURN(shard, parse_shard(shard_text_));
    shard_ = shard;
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

class ShardRelease final : public ChangeCommand {
 public:
  ShardRelease() : ChangeCommand("release the shard") {}

  Status check(const OptionTable& /*options*/) override {
    for (const std::string& text : shard_texts_) {
      SEGUE_ASSIGN_OR_RETURN(shard, parse_shard(text));
      shards_.insert(shard);
    }
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(shard_texts_, {"SHARD", "the shards' numbers"});
    declare_json(options);
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    for (const std::uint32_t shard : shards_) {
      // Send an unknown shard too, so that the cluster refuses the whole change.
      if (std::cmp_greater_equal(shard, cluster.shards_size()) ||
          is_pinned(cluster.shards()[shard].placement())) {
        change_.add_release(shard);
      }
    }
    return {};
  }

 private:
  std::vector<std::string> shard_texts_;
  std::set<std::uint32_t> shards_;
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
    options.flag(plan_, {"dry-run", 0, "", "show the moves and loads without starting anything"});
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
      {"shard list", "list the shards with their nodes, loads, sizes and moves",
       "LOAD is the shard's part of its node's load. PINNED appears once `segue shard move` has "
       "pinned a shard. SIZE is the approximate amount that a move would copy. MOVE shows the "
       "progress of a move, or why the last one failed. `segue queue show` names a queue's "
       "shard.\n\n"
       "In a replicated cluster, HOME is the preferred leader, and IN SYNC lists the replicas that "
       "have every confirmed message. LAG counts the log entries that the slowest replica lacks. "
       "FOLLOWER LOAD is the shard's highest load on a follower. A DEGRADED shard is served with "
       "fewer in-sync replicas than replication.factor.\n\n"
       "Example:\n"
       "  segue shard list --json\n",
       make_command<ShardList>},
      {"shard move", "move a shard to a node, and pin it there",
       "The shard stays in service while it is copied, and pauses briefly at the end. The move "
       "continues if this command or any process is restarted. Repeating the command with a "
       "different node restarts the copy. So does a different rate, unless the shard is "
       "replicated. For a replicated shard, NODE becomes the home and the leader, and nothing is "
       "copied if it already has a replica.\n\n"
       "Neither a rebalance nor the cluster's own balancing moves a pinned shard. The pin lasts "
       "until `segue shard release` or a drain of the node, and never prevents a failover. To pin "
       "a shard without moving it, name its current node.\n\n"
       "Examples:\n"
       "  segue shard move 7 n2 --wait --rate 100MiB\n"
       "  segue shard move 7 --cancel\n",
       make_command<ShardMove>},
      {"shard release", "release a shard that `segue shard move` has pinned",
       "Moves nothing. A later rebalance, or the cluster's own balancing, may move the shard "
       "again.\n\n"
       "Example:\n"
       "  segue shard release 7\n",
       make_command<ShardRelease>},
      {"shard grow", "raise the number of shards",
       "Adds empty shards to the running nodes that have the fewest. New queues and partitions use "
       "them, and existing queues stay where they are. Shards cannot be removed again.\n\n"
       "Example:\n"
       "  segue shard grow 64\n",
       make_command<ShardGrow>},
  };
}

CommandEntry rebalance_command() {
  return {
      "rebalance", "spread shards over nodes, and clients over routers",
      "Lowers the load of the busiest nodes, as measured in about the last 15 seconds, and shows "
      "each node's load before and after. Also fills added nodes, and relieves nodes that store "
      "far more than their disk's share. Without any load, it evens out the shard counts. Pinned "
      "shards stay. The moves continue if this command or any process is restarted.\n\n"
      "Then asks native clients to reconnect with their running jobs, in up to 8 rounds. Busy "
      "clients leave the routers with the most messages, and idle ones those with the most "
      "clients. Clients with temporary queues, or with exclusive or single active consumers, are "
      "left alone.\n\n"
      "Examples:\n"
      "  segue rebalance --dry-run\n"
      "  segue rebalance --apply --wait\n",
      make_command<Rebalance>};
}

}  // namespace segue::cli
