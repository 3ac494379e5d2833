#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "common/net/node_link.h"
#include "node/host/shard_host.h"
#include "node/peer/peer_output.h"
#include "node/single_copy/placement_store.h"
#include "storage/api/disk_maintenance.h"
#include "storage/api/shard_copies.h"

namespace segue::node {

struct TransferOptions {
  std::string node_id = {};
  NodeLink::Options link = {};  // for links to targets, without their id and endpoint
  /// Limits each of three buffers: the data in flight from this node, the data in flight to it, and
  /// the log entries that wait to be sent.
  std::uint64_t window_bytes = 8 << 20;
  /// An attempt fails if its target falls further behind than this much WAL.
  std::uint64_t held_wal_bytes = 1ull << 30;
  /// The disk space that arriving shards must leave free, in bytes.
  std::uint64_t free_disk_limit = 0;
  /// True if the cluster is known to be replicated, whatever the node's catalog says.
  bool replicated = false;
};

/// The settings and collaborators that the parts of PlacementController share.
struct TransferContext {
  TransferOptions options;
  PlacementStore& store;
  ShardHost& host;
  storage::ShardCopies& copies;
  const storage::DiskMaintenance& disk;
  LinkConnector connect;
  /// Answers the source of an incoming move. Must not call back into the mover.
  std::function<void(PeerId, const v1::TransferStatus&)> reply;
  const Clock& clock;
  Random& random;
  Logger& log;

  // The next three are set once the node replicates.
  /// Returns the shard's record in etcd, or null if none is known.
  std::function<const v1::ReplicaSet*(ShardId)> replica_set = {};
  /// Returns the id of the replica that may arrive as a snapshot, or 0.
  std::function<std::uint64_t(ShardId)> awaited_copy = {};
  /// Ends any transfer of the shard from or to this node.
  std::function<void(ShardId)> end_transfer = {};

  /// Returns true if the shard is left to the Replicator. The catalog may not show that yet.
  bool is_replicated(ShardId shard) const {
    return options.replicated || shard.value >= store.records().size() ||
           record(shard).mode() != v1::ShardPlacement::MODE_SINGLE ||
           (replica_set && replica_set(shard) != nullptr) ||
           host.status(shard).value_or(ShardStatus()).replicated;
  }
  /// Returns the copy that a transfer to this node may create. Its id is 0 while a move is queued.
  std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const {
    if (replica_set && replica_set(shard) != nullptr) {
      if (awaited_copy(shard) == 0) return std::nullopt;
      return storage::ShardCopy{awaited_copy(shard), replica_set(shard)->version()};
    }
    if (is_replicated(shard) || record(shard).move().target() != options.node_id)
      return std::nullopt;
    return storage::ShardCopy{record(shard).move().copy(), record(shard).version()};
  }
  /// Requires a shard that the store knows. The result is valid until the records change.
  const v1::ShardPlacement& record(ShardId shard) const { return store.records().at(shard.value); }
  bool serves(ShardId shard) const { return host.status(shard).value_or(ShardStatus()).serving; }
  /// Returns about how many bytes a move of the shard would copy.
  std::uint64_t shard_bytes(ShardId shard) const {
    return copies.bytes(shard) + (host.status(shard) ? host.unstored_bytes(shard) : 0);
  }
  /// Returns the disk space that further shards may use.
  std::uint64_t available_bytes() const {
    return std::max(disk.stats().free_bytes, options.free_disk_limit) - options.free_disk_limit;
  }
};

}  // namespace segue::node
