#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace segue::client {

/// A change of the cluster's nodes and of the placement of shards. See Admin::change_cluster().
struct ClusterChange {
  /// The endpoints of the nodes to add, by node id. The nodes must be running.
  std::map<std::string, std::string> add{};
  /// Nodes that give up their shards and the catalog leadership.
  std::vector<std::string> drain{};
  /// Draining nodes that become active again. Their outgoing moves are cancelled.
  std::vector<std::string> cancel_drain{};
  /// Nodes to remove. They must have no shards and must not lead the catalog.
  std::vector<std::string> remove{};
  /// The target node of each shard to move.
  std::map<std::uint32_t, std::string> move{};
  /// Shards whose moves are cancelled. A finished move is not undone.
  std::vector<std::uint32_t> cancel_move{};
  /// Queues the moves that balance the active nodes.
  bool rebalance = false;
  /// The rate limit of each move, or 0 for none. Defaults to the setting moves.bytes_per_second.
  std::optional<std::uint64_t> bytes_per_second{};
  /// Returns the moves without changing anything.
  bool dry_run = false;
};

struct PlannedMove {
  std::uint32_t shard = 0;
  std::string source{};
  std::string target{};
  /// The approximate size of the shard.
  std::uint64_t bytes = 0;
  /// The rate limit, or 0 for none.
  std::uint64_t bytes_per_second = 0;
};

}  // namespace segue::client
