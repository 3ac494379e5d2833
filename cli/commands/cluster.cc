#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "cli/admin/change_command.h"
#include "cli/admin/move_progress.h"
#include "cli/commands/commands.h"
#include "cli/terminal/exit_codes.h"
#include "common/config/config.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

class ClusterApply final : public ChangeCommand {
 public:
  ClusterApply() : ChangeCommand("apply the configuration") { remove_drained_ = true; }

  int run(Console& console) override {
    Result<ClusterConfig> loaded = load_cluster_config(path_, process_environment());
    if (!loaded)
      return fail(console, loaded.status().message(),
                  loaded.status().code() == Code::kIoError ? kExitInputOutput : kExitUsage);
    config_ = std::move(*loaded);
    return ChangeCommand::run(console);
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(path_, {"FILE", "the cluster's YAML configuration"});
    options.flag(plan_, {"dry-run", 0, "", "show the difference without changing anything"});
    options.flag(
        is_automatic_,
        {"automatic", 0, "", "for deployment tools: keep the drains that an operator has started"});
    declare_move_options(options, "cancel all moves and drains; added nodes stay");
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    if (config_.cluster != cluster.cluster()) {
      return mismatch(fmt::format("cluster '{}', but the router serves '{}'; check --router",
                                  config_.cluster, cluster.cluster()));
    }
    if (!cancel_) return compare(cluster);
    for (const v1::PlannedMove& move : pending_moves(cluster))
      change_.add_cancel_move(move.shard());
    for (const v1::NodeDescription& node : cluster.nodes()) {
      if (node.draining()) change_.add_cancel_drain(node.id());
    }
    return {};
  }

 private:
  client::Error mismatch(const std::string& text) const {
    return {
        client::ErrorCode::kPreconditionFailed, {}, fmt::format("{} describes {}", path_, text)};
  }

  client::Status compare(const v1::ClusterStatusOk& cluster) {
    if (config_.shards > cluster.shard_count()) change_.set_shard_count(config_.shards);
    change_.set_rebalance(true);
    change_.set_keeps_placement(true);
    change_.set_automatic(is_automatic_);
    for (const NodeConfig& wanted : config_.nodes) {
      const v1::NodeDescription* node = find_node(cluster, wanted.id);
      if (node == nullptr) {
        client::add_node(change_, wanted.id, wanted.endpoint);
      } else if (node->endpoint() != wanted.endpoint) {
        return mismatch(
            fmt::format("node {} at {}, but the router uses {}; to change an endpoint, restart the "
                        "processes with the new file",
                        wanted.id, wanted.endpoint, node->endpoint()));
      } else if (node->draining() && (!is_automatic_ || node->drained_automatically())) {
        change_.add_cancel_drain(wanted.id);
      }
    }
    for (const v1::NodeDescription& node : cluster.nodes()) {
      if (config_.find_node(node.id()) != nullptr) continue;
      if (is_drained(cluster, node)) {
        change_.add_remove(node.id());
      } else {
        change_.add_drain(node.id());
      }
    }
    std::ranges::sort(*change_.mutable_add(), {}, &v1::NodeMember::id);
    return {};
  }

  std::string path_;
  bool is_automatic_ = false;
  ClusterConfig config_;
};

}  // namespace

CommandEntry cluster_apply_command() {
  return {"cluster apply", "add, fill and drain nodes to match a file",
          "Prints the difference between FILE and the running cluster. Then adds the new nodes "
          "and shards, drains the nodes that FILE omits, and fills the added nodes, all in one "
          "plan. Other shards move only off a node that has been overloaded for minutes, so a "
          "deployment in a quiet hour keeps the placement. Shards are never removed. Drained nodes "
          "are removed at the end of --wait, or when the command is repeated. Drains of nodes that "
          "FILE lists are cancelled; with --automatic, only those that this option has started.\n\n"
          "This command starts no processes and changes no other settings. Routers join and leave "
          "simply by starting and stopping.\n\n"
          "Examples:\n"
          "  segue cluster apply cluster.yaml --dry-run\n"
          "  segue cluster apply cluster.yaml --wait\n",
          make_command<ClusterApply>};
}

}  // namespace segue::cli
