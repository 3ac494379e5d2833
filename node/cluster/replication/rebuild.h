#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "common/base/step.h"
#include "node/cluster/replication/replica_leader.h"
#include "node/cluster/transfer/shard_sender.h"

namespace segue::node {

/// Returns true if the shard has a record, and fewer in-sync replicas than the factor. One on a
/// full disk does not count, because publishers wait for its substitute.
bool lacks_replicas(const ReplicationContext& context, ShardId shard);

/// Sends a snapshot of a shard to a new replica. The replica then receives the later entries
/// through its FollowerProgress. Reactor thread only.
class Rebuild {
 public:
  /// `context` must outlive this object, and the shard must stay open.
  Rebuild(ReplicationContext& context, ShardId shard, const FollowerProgress& target);

  ShardId shard() const { return shard_; }
  const std::string& node() const { return sender_.node(); }
  std::uint64_t copy() const { return copy_; }
  const ShardSender& sender() const { return sender_; }
  /// Returns true if the shard has lacked replicas or service from the start, or for the stall
  /// timeout. A follower that drops out for a moment thus does not lift the rate limit of a move.
  bool is_repair() const;
  /// Advances the transfer. Returns kDone once it is complete or no longer needed. After an error,
  /// the caller must destroy this object.
  Result<Step> step(ReplicaLeader& leader);
  TimePoint next_timer() const { return sender_.next_timer(); }

 private:
  /// Verifies this node's copy, so that damage does not spread. Returns true once it has proved
  /// intact, or immediately if it is the only in-sync copy.
  bool is_best_source();
  /// Returns the rate limit that applies now, or 0 for none.
  std::uint64_t rate(const ReplicaLeader& leader) const;

  ReplicationContext& context_;
  const ShardId shard_;
  const std::uint64_t copy_;
  ShardSender sender_;
  std::shared_ptr<const bool> verified_;
  std::optional<TimePoint> intact_at_;  // when the shard was last served with all its replicas
};

}  // namespace segue::node
