#pragma once

#include <cstdint>
#include <deque>
#include <string>

#include "tests/simulation/simulated_node.h"
#include "tests/simulation/simulated_router.h"

namespace segue::simulation {

/// The simulated servers and their configuration file. Checks after every step of a node that no
/// shard has two owners.
class Cluster {
 public:
  static constexpr std::uint16_t kShards = 4;

  /// Starts the routers r1 and r2 and `nodes` nodes, named n1, n2 and so on.
  Cluster(World& world, Network& network, std::size_t nodes);

  /// Starts a node on a new machine. It waits to be added to the cluster.
  SimulatedNode& start_node();
  std::deque<SimulatedNode>& nodes() { return nodes_; }
  /// Requires that the node exists.
  SimulatedNode& node(const std::string& id) { return nodes_.at(std::stoul(id.substr(1)) - 1); }
  std::deque<SimulatedRouter>& routers() { return routers_; }

  /// Returns the node that serves the shard, or null.
  SimulatedNode* owner(ShardId shard);
  /// Returns true if every shard is served, and no other node still has a copy of it.
  bool is_settled();
  /// Returns the total number of loop iterations of all nodes.
  std::uint64_t steps() const { return steps_; }

 private:
  SimulatedNode& configure_node();
  void check_owners(const SimulatedNode& changed);

  World& world_;
  Network& network_;
  ClusterConfig config_;
  std::deque<SimulatedNode> nodes_;
  std::deque<SimulatedRouter> routers_;
  std::uint64_t steps_ = 0;
};

}  // namespace segue::simulation
