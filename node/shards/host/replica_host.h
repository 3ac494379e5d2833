#pragma once

#include <optional>

#include "node/shards/admission_control.h"
#include "node/shards/damage_detector.h"
#include "node/shards/replica_log.h"
#include "segue/v1/shard_handover.pb.h"

namespace segue::node {

/// Starts and stops serving replicated shards. ShardHost opens and closes them. Except for log(),
/// all calls require an open shard. Reactor thread only.
class ReplicaHost {
 public:
  virtual ~ReplicaHost() = default;

  /// Returns null if the shard is not open. The log is valid until the shard is closed.
  virtual ReplicaLog* log(ShardId shard) = 0;
  virtual ReplicaLogs& logs() = 0;
  virtual DamageDetector& damage() = 0;
  virtual const AdmissionControl& admission() const = 0;
  /// Visits each of the shard's queues. Only a node that has served the shard recognizes streams.
  virtual MessageBytes message_bytes(ShardId shard) const = 0;

  /// Makes a following shard serve. Requires that its log leads and has applied every entry.
  /// `handover` must come from a pause() that no command for the queues has followed, or be null.
  virtual void resume(ShardId shard, const v1::ShardHandover* handover) = 0;
  /// Stops serving. Commands that have been proposed still get their replies when they commit.
  /// Returns the unlogged state, unless the WAL has no room for the waiting settles.
  virtual std::optional<v1::ShardHandover> pause(ShardId shard) = 0;
  /// Makes a paused shard a follower. Reports the outcome of its uncommitted commands as unknown.
  /// Returns false if there were any, which invalidates the handover.
  virtual bool follow(ShardId shard) = 0;
  /// See UnloggedMessages::allow().
  virtual void allow_unlogged(ShardId shard, bool is_allowed) = 0;
};

}  // namespace segue::node
