#include <string>
#include <vector>

#include "cli/admin/change_command.h"
#include "cli/admin/cluster_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/endpoint.h"
#include "cli/terminal/exit_codes.h"
#include "common/config/config_values.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

class NodeAdd final : public ChangeCommand {
 public:
  NodeAdd() : ChangeCommand("add the node") {}

  Status check(const OptionTable& /*options*/) override {
    SEGUE_RETURN_IF_ERROR(check_id(id_));
    const Result<std::string> full = full_endpoint(endpoint_);
    if (full) endpoint_ = *full;
    return full.status();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"NODE", "the new node's id"});
    options.positional(endpoint_,
                       {"ENDPOINT", "the address that routers and other nodes connect to"});
    options.flag(wait_, {"wait", 'w', "", "if the node is not running yet, wait for it"});
    declare_json(options);
  }

  client::Status prepare(const v1::ClusterStatusOk& cluster) override {
    client::add_node(change_, id_, endpoint_);
    if (find_node(cluster, id_) == nullptr) advice_ = filling_advice(cluster);
    return {};
  }

  int run_with(Console& console, client::Connection& connection) override {
    const int code = ChangeCommand::run_with(console, connection);
    if (code == kExitOk && !json_ && !advice_.empty())
      console.write("Node " + id_ + " has no shards yet; " + advice_ + ".\n");
    return code;
  }

 private:
  std::string advice_;
  std::string id_;
  std::string endpoint_;
};

class NodeDrain final : public ChangeCommand {
 public:
  NodeDrain() : ChangeCommand("drain the node") {}

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(ids_, {"NODE", "the nodes to drain"});
    options.flag(plan_, {"dry-run", 0, "", "show the moves without starting them"});
    declare_move_options(options, "stop draining; the node is then filled like an added one");
  }

  client::Status prepare(const v1::ClusterStatusOk& /*cluster*/) override {
    for (const std::string& id : ids_) {
      if (cancel_) {
        change_.add_cancel_drain(id);
      } else {
        change_.add_drain(id);
      }
    }
    return {};
  }

 private:
  std::vector<std::string> ids_;
};

class NodeRemove final : public ChangeCommand {
 public:
  NodeRemove() : ChangeCommand("remove the node") {}

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(ids_, {"NODE", "the nodes to remove"});
    declare_json(options);
  }

  client::Status prepare(const v1::ClusterStatusOk& /*cluster*/) override {
    for (const std::string& id : ids_) change_.add_remove(id);
    return {};
  }

 private:
  std::vector<std::string> ids_;
};

class NodeList final : public DiagnosticCommand {
 protected:
  void declare_options(OptionTable& options) override { declare_json(options); }

  int run_with(Console& console, client::Connection& connection) override {
    const auto cluster = shard_status(connection.admin());
    if (!cluster) return report(console, "list the nodes", cluster.error());
    console.write(json_ ? nodes_json(*cluster) + "\n" : nodes_text(*cluster));
    return kExitOk;
  }
};

}  // namespace

std::vector<CommandEntry> node_commands() {
  return {
      {"node add", "add a node to the running cluster",
       "Start the node first, with a configuration file that lists it, or use --wait. A node "
       "with another cluster's key or data is refused. The new node gets its shards from `segue "
       "rebalance --apply`, or within minutes if the setting moves.automatic is on. A replicated "
       "cluster gives it follower replicas at once.\n\n"
       "Example:\n"
       "  segue node add n4 tcp://10.0.0.4:7411 --wait\n",
       make_command<NodeAdd>},
      {"node list", "list the nodes with their shard counts, sizes and loads",
       "STATE is active, draining, drain stopped or drained. A drained node can be removed. LOAD "
       "is the share of about the last 15 seconds in which the node has been busy.\n\n"
       "Example:\n"
       "  segue node list --json\n",
       make_command<NodeList>},
      {"node drain", "move all shards off a node",
       "The node receives no new shards, and its pinned shards are released. If it is the catalog "
       "leader, another node takes over. Name all nodes that will leave in one command, so that no "
       "shard moves twice. The drain continues if this command or any process is restarted.\n\n"
       "In a replicated cluster the node may be down, and the drain ends when it has no replicas. "
       "At least replication.factor nodes must stay active.\n\n"
       "Examples:\n"
       "  segue node drain n1 --wait && segue node remove n1\n"
       "  segue node drain n1 --cancel\n",
       make_command<NodeDrain>},
      {"node remove", "remove a drained node from the cluster",
       "Refuses a node that owns shards, has replicas or leads the catalog. The removed node "
       "exits. Its data directory can then be deleted, except for a file `quarantine`, which "
       "holds damaged messages. The command warns of that file.\n\n"
       "Example:\n"
       "  segue node remove n1\n",
       make_command<NodeRemove>},
  };
}

}  // namespace segue::cli
