#pragma once

#include <optional>

#include "segue/v1/shard_handover.pb.h"
#include "storage/api/shard_copies.h"

namespace segue::node {

/// Makes the decisions about a transfer that depend on its purpose, which is either to move a
/// single copy or to rebuild a replica. Reactor thread only.
class TransferOwner {
 public:
  virtual ~TransferOwner() = default;

  /// Returns the copy that a transfer to this node may create, or nullopt to refuse the transfer.
  /// Its id is 0 while a move is queued, which allows an offer but no data yet.
  virtual std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const = 0;
  /// Logs an entry that follows the snapshot of the arriving copy. Fails like ShardHost::append().
  virtual Status append(const storage::ReplayedRecord& entry) = 0;
  /// Keeps the source's unlogged state, so that consumers can continue once this node serves.
  virtual void keep_handover(ShardId shard, v1::ShardHandover handover) = 0;
  /// Reports that a transfer to this node has ended. Its copy may now have to be served or deleted.
  virtual void on_transfer_ended(ShardId shard) = 0;
  /// Ends any transfer of the shard from or to this node. Call before replacing or dropping a copy.
  virtual void end_transfers(ShardId shard) = 0;
};

}  // namespace segue::node
