#pragma once

// Decides which nodes should have the replicas of a shard. See "Choosing replicas" in
// docs/design/replication.md.

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "node/base/shard_layout.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// A node that has a replica of the shard, or could get one.
struct ReplicaCandidate {
  std::string zone = {};
  /// True if the node has a copy, or has begun to receive one.
  bool has_copy = false;
  /// These two are set once the problem has lasted a few seconds.
  bool is_unreachable = false;
  bool is_full = false;
  /// True if the node's disk has been full for replication.replace_after.
  bool is_overdue = false;

  bool is_usable() const { return !is_unreachable && !is_full; }
};

struct ReplicaNeeds {
  ShardId shard;
  std::string home;
  std::uint32_t factor = 0;
  std::uint32_t min_in_sync = 0;
  /// Returns true if a node without a copy is a good place for one. It is not called while the
  /// shard's usual nodes have their copies, so it may be expensive.
  std::function<bool(const std::string&)> is_welcome;
  /// The nodes that a move has chosen for the replicas. They take precedence over the layout.
  std::vector<std::string> kept = {};
};

/// Returns ReplicaNeeds::kept: the replicas that the shard's move states, or else its last move.
std::vector<std::string> kept_replicas(const v1::ShardPlacement& placement);

/// Returns the nodes that should have replicas. There are more than `needs.factor` if unreachable
/// or full nodes leave fewer than `needs.min_in_sync`. Those nodes keep their replicas, so that
/// they need no snapshot on their return. Only a welcome node substitutes for a full one.
std::vector<std::string> choose_replicas(const ReplicaLayout& layout,
                                         const std::map<std::string, ReplicaCandidate>& candidates,
                                         const ReplicaNeeds& needs);

/// Returns true if `node` accepts publishes, and a copy of `shard_bytes` would not come close to
/// filling it. The copy must be able to grow by a quarter, and still leave twice free_disk_limit.
bool has_room_for_copy(const v1::NodeState& node, std::uint64_t shard_bytes);

}  // namespace segue::node
