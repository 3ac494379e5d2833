#pragma once

#include <cstdint>
#include <string>

#include "node/cluster/replication/replication_context.h"

namespace segue::node {

/// Decides whether a stale copy may be deleted. A copy is stale if the shard's etcd record no
/// longer lists its id. Asks the leader whether its log has the copy's last committed entry. If
/// not, confirmed messages may exist only in this copy, so it is set aside: kept until an operator
/// decides (docs/decisions/0055). Reactor thread only.
class StaleCopy {
 public:
  /// `context` must outlive this object. Stop the disk before destroying it.
  StaleCopy(ReplicationContext& context, ShardId shard) : context_(context), shard_(shard) {}

  /// Returns true if this node has a stale copy.
  bool exists() const;
  /// Returns true if the copy is stale, and the current leader has all its committed entries.
  bool is_replaceable() const;
  bool is_set_aside() const;

  /// Asks the leader for a verdict, or saves the set-aside flag to disk. Requires that the shard
  /// has a record, and that the copy is not being created or deleted.
  void on_tick();
  /// Handles an untrusted vote that has a verdict.
  void on_verdict(const std::string& node, const v1::Vote& vote);

 private:
  const v1::ReplicaSet* record() const { return context_.records.find(shard_); }
  /// Returns the last entry that the copy knows to be committed. Its epoch is 0 if there is none.
  LogPosition committed() const;
  void forget_verdict();
  bool needs_verdict(const storage::ShardCopy& copy) const;
  /// Asks the leader whether its log has committed(). on_verdict() receives the answer.
  void request_verdict();
  /// Inverts the set-aside flag of `copy` on disk.
  void store_set_aside(const storage::ShardCopy& copy);

  ReplicationContext& context_;
  const ShardId shard_;
  std::uint64_t replaceable_epoch_ = 0;  // the epoch whose leader declared the copy replaceable
  bool contradicts_ = false;             // the leader has reported that it lacks committed entries
  bool storing_ = false;                 // the set-aside flag is being written
  TimePoint next_attempt_{};             // the earliest time for the next request or write
};

/// Returns the leader's verdict on a stale copy whose last committed entry is `entry`. `log` and
/// `record` are the leader's.
v1::Vote::Verdict judge_copy(const ReplicaLog& log, const v1::ReplicaSet& record,
                             LogPosition entry);

}  // namespace segue::node
