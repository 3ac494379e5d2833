#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "tests/simulation/simulated_node.h"
#include "tests/simulation/simulated_router.h"

namespace segue::simulation {

/// The shape of a simulated cluster.
struct Layout {
  std::size_t nodes = 3;
  std::uint32_t factor = 0;  // 0 for a cluster without etcd
  std::uint32_t min_in_sync = 2;
  bool converts = false;  // if true, the nodes start without the replication settings
  bool zones = false;
  bool plain_queues = false;  // otherwise, the seed selects the kinds of the initial queues
  std::chrono::milliseconds failure_timeout = ReplicationConfig().failure_timeout;
  std::chrono::milliseconds replace_after = ReplicationConfig().replace_after;
  std::chrono::milliseconds claim_grace = TimeoutsConfig().claim_grace;
  std::uint64_t memory_limit = 0;          // 0 selects a random one for each node
  std::uint64_t checkpoint_wal_bytes = 0;  // 0 selects a small random one
  std::uint64_t held_wal_bytes = ReplicationConfig().held_wal_bytes;
  std::uint64_t free_disk_limit = 16 << 10;
  bool floods = false;  // if true, a random run ends with a backlog that fills the disks
  /// If true, a random run has long jobs, and its faults often hit a router.
  bool provokes_claims = false;
  /// If true, the cluster moves shards by itself, with Cluster::kBalancingPeriod.
  bool balances = false;
  /// If set, changes the configuration before any server starts. It does not list the nodes yet.
  std::function<void(ClusterConfig&)> adjust_config = {};

  static Layout random_replicated(std::uint64_t seed);
};

/// The simulated servers and their configuration file. Checks after every step of a node that no
/// shard has two owners, and that every in-sync replica has every committed entry.
class Cluster {
 public:
  /// The number of shards at the start, and the most that the operator raises it to.
  static constexpr std::uint16_t kShards = 4;
  static constexpr std::uint16_t kMostShards = 6;
  /// The shortest period that the setting moves.automatic allows.
  static constexpr std::chrono::seconds kBalancingPeriod{1};

  /// Starts the routers r1 and r2 and the nodes, named n1, n2 and so on.
  Cluster(World& world, Network& network, const Layout& layout);

  const Layout& layout() const { return layout_; }
  /// Returns the highest shard count that any node's catalog has had.
  std::uint16_t shard_count() const { return shard_count_; }
  /// Starts a node on a new machine. It waits to be added to the cluster.
  SimulatedNode& start_node();
  std::deque<SimulatedNode>& nodes() { return nodes_; }
  /// Requires that the node exists.
  SimulatedNode& node(const std::string& id) { return nodes_.at(std::stoul(id.substr(1)) - 1); }
  std::deque<SimulatedRouter>& routers() { return routers_; }
  Etcd& etcd() { return etcd_; }
  /// Returns the configuration file. Running nodes must reload it.
  ClusterConfig& config() { return config_; }
  /// Adds the replication settings to the configuration file. Running nodes must reload it.
  void configure_replication();
  /// Switches automatic moves off, and makes the running servers reload that setting.
  void stop_balancing();

  /// Returns the node that serves the shard, or null.
  SimulatedNode* owner(ShardId shard);
  /// Returns true if every shard is served and has all of its replicas in sync, and no other node
  /// still has a copy of it.
  bool is_settled();
  /// Returns true if the logs of each shard's replicas end with the same entry.
  bool logs_are_equal();
  /// Returns true if the guarantees cover the loss of any one disk.
  bool may_lose_a_disk();
  /// Returns the total number of loop iterations of all nodes.
  std::uint64_t steps() const { return steps_; }

 private:
  struct ShardHistory {
    const SimulatedNode* last_owner = nullptr;  // the last node that ended an iteration serving
    std::set<std::string> serving;              // the nodes that ended their last iteration so
    std::uint64_t committed = 0;
    std::map<std::uint64_t, std::uint64_t> epochs;  // of committed entries, by index
  };

  SimulatedNode& configure_node();
  void on_step(SimulatedNode& stepped);
  void check_owner(const SimulatedNode& stepped, ShardId shard);
  void check_log(const SimulatedNode& stepped, ShardId shard);
  /// Returns true if no in-sync set relies on data that the node does not have.
  bool has_recovered(const SimulatedNode& replica);
  bool is_redundant();

  World& world_;
  Network& network_;
  const Layout layout_;
  ClusterConfig config_;
  Etcd etcd_{world_};
  std::array<ShardHistory, kMostShards> history_;
  std::deque<SimulatedNode> nodes_;
  std::deque<SimulatedRouter> routers_;
  std::uint16_t shard_count_ = kShards;
  std::uint64_t steps_ = 0;
};

}  // namespace segue::simulation
