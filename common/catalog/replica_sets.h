#pragma once

// Helpers for reading a shard's placement and replica set, shared by nodes, routers and tools.

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// In a replicated cluster, this shard's log also stores the catalog's changes.
inline constexpr ShardId kCatalogShard{0};

/// Returns the shard that `record` describes.
inline ShardId placed_shard(const v1::ShardPlacement& record) {
  return ShardId(static_cast<std::uint16_t>(record.shard()));
}

/// Returns true if the shard is replicated, so that its record in etcd names its leader.
inline bool is_replicated(const v1::ShardPlacement& placement) {
  return placement.mode() >= v1::ShardPlacement::MODE_CONVERTED;
}

/// Returns the node that should lead a replicated shard.
inline const std::string& preferred_leader(const v1::ShardPlacement& placement) {
  return placement.has_move() ? placement.move().target() : placement.home();
}

/// Returns true if the move of `placement` was queued by the cluster itself.
inline bool has_automatic_move(const v1::ShardPlacement& placement) {
  return placement.has_move() && !placement.move_reason().empty();
}

/// Returns true if the shard is pinned, or will be when its move ends.
inline bool is_pinned(const v1::ShardPlacement& placement) {
  return placement.has_move() ? placement.move().pins() : placement.pinned();
}

/// Removes the move from `placement`, and keeps what the move has decided.
inline void finish_move(v1::ShardPlacement& placement) {
  placement.set_pinned(placement.move().pins());
  *placement.mutable_kept_replicas() = placement.move().replicas();
  placement.clear_move();
}

/// Returns the replica on `node`, or null.
inline const v1::ReplicaSet::Replica* find_replica(const v1::ReplicaSet& set,
                                                   std::string_view node) {
  for (const v1::ReplicaSet::Replica& replica : set.replicas()) {
    if (replica.node() == node) return &replica;
  }
  return nullptr;
}

inline bool is_in_sync(const v1::ReplicaSet& set, std::string_view node) {
  const v1::ReplicaSet::Replica* replica = find_replica(set, node);
  return replica != nullptr && replica->in_sync();
}

inline std::uint32_t count_in_sync(const v1::ReplicaSet& set) {
  return static_cast<std::uint32_t>(std::count_if(set.replicas().begin(), set.replicas().end(),
                                                  [](const auto& one) { return one.in_sync(); }));
}

}  // namespace segue
