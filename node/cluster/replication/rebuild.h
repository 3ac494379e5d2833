#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/step.h"
#include "node/cluster/replication/replica_leader.h"
#include "node/cluster/transfer/shard_sender.h"

namespace segue::node {

/// Sends a snapshot of a shard to a new replica. The replica then receives the later entries
/// through its FollowerProgress. Reactor thread only.
class Rebuild {
 public:
  /// `context` must outlive this object, and the shard must stay open.
  Rebuild(ReplicationContext& context, ShardId shard, const FollowerProgress& target,
          std::uint64_t bytes_per_second);

  ShardId shard() const { return shard_; }
  const std::string& node() const { return sender_.node(); }
  const ShardSender& sender() const { return sender_; }
  /// Advances the transfer. Returns kDone once it is complete or no longer needed. After an error,
  /// the caller must destroy this object.
  Result<Step> step(ReplicaLeader& leader);
  TimePoint next_timer() const { return sender_.next_timer(); }

 private:
  /// Verifies this node's copy, so that damage does not spread. Returns true once it has proved
  /// intact, or immediately if it is the only in-sync copy.
  bool is_best_source();

  ReplicationContext& context_;
  const ShardId shard_;
  const std::uint64_t copy_;
  ShardSender sender_;
  std::shared_ptr<const bool> verified_;
};

}  // namespace segue::node
