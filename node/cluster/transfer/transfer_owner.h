#pragma once

#include <optional>

#include "segue/v1/shard_handover.pb.h"
#include "storage/api/shard_copies.h"

namespace segue::node {

/// Makes the decisions about an incoming transfer that depend on its purpose. LocalShards owns the
/// moves of single copies, and Replicator the rebuilds of replicas. Reactor thread only.
class TransferOwner {
 public:
  virtual ~TransferOwner() = default;

  /// Returns the copy that a transfer to this node may create, or nullopt if none is expected.
  /// Its id is 0 while a move is queued, which allows an offer but no data yet.
  virtual std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const = 0;
  /// Returns true if the shard has a stale copy, which the arriving one may replace.
  virtual bool replaces_copy(ShardId /*shard*/) const { return false; }
  /// Returns true if the shard lacks replicas, so that its transfer goes ahead of the others.
  virtual bool needs_repair(ShardId /*shard*/) const { return false; }
  /// Logs an entry that follows the snapshot of the arriving copy. Fails like ShardHost::append().
  virtual Status append(const storage::ReplayedRecord& entry) = 0;
  /// Keeps the source's unlogged state, so that consumers can continue once this node serves.
  virtual void keep_handover(ShardId /*shard*/, v1::ShardHandover&& /*handover*/) {}
  /// Reports that a transfer to this node has ended. Its copy may now have to be served or deleted.
  virtual void on_transfer_ended(ShardId /*shard*/) {}
};

}  // namespace segue::node
