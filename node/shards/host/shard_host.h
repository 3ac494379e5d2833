#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "node/shards/log/shard_commands.h"
#include "node/shards/shard_log.h"
#include "segue/v1/shard_handover.pb.h"
#include "segue/v1/shared.pb.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Opens and closes a node's shards and changes their roles. Knows nothing about placement.
///
/// A shard starts as a follower, also after recovery. A follower applies its log, spills,
/// checkpoints and collects garbage, but clients, timers and totals do not see its queues.
///
/// Except for status(), open() and close(), all calls require an open shard. Reactor thread only.
class ShardHost {
 public:
  /// Receives a committed entry. Must not change the ShardHost.
  using EntryListener = std::function<void(storage::ReplayedRecord)>;

  virtual ~ShardHost() = default;

  /// Returns nullopt if the shard is not open.
  virtual std::optional<ShardStatus> status(ShardId shard) const = 0;
  /// Returns the size of the message bodies that are not in segment files. Visits each queue.
  virtual std::uint64_t unstored_bytes(ShardId shard) const = 0;

  /// Opens an installed copy, or creates an empty shard if only `recovered.shard` is set. Requires
  /// that the shard is not open. Returns CORRUPTION if its checkpoint is invalid.
  virtual Status open(const storage::RecoveredShard& recovered) = 0;
  /// Frees the shard's memory, whatever its role. Its files remain. Call before dropping them.
  virtual void close(ShardId shard) = 0;

  /// Writes an entry that a move's source has committed to the WAL. Applies it once it commits
  /// here.
  ///
  /// Returns SHARD_BLOCKED while memory or the WAL is short; retry the same entry later. Returns
  /// NO_SPACE if the disk is full, and CORRUPTION if the entry is invalid or out of order.
  virtual Status append(const storage::ReplayedRecord& entry) = 0;

  /// Does one step of the work that lead() or ReplicaHost::resume() would otherwise do at once.
  /// Returns kDone if none is left. Otherwise call again in the next loop iteration, which follows
  /// without a wait. Requires a following shard.
  virtual Step prepare_to_serve(ShardId shard, const v1::ShardHandover* handover) = 0;
  /// Makes a follower serve at once: after recovery, after a move, or to lift its own seal. Logs an
  /// EpochStartCommand if the shard is sealed or the placement `epoch` is new.
  ///
  /// `handover` is the result of the seal() that ended the log. If it is null or does not match,
  /// the shard starts as after a restart.
  ///
  /// Deletes the queues that are not in the node's catalog. The placement that allows this call
  /// must therefore be in that catalog. Fails without effect while entries are waiting to commit or
  /// the WAL is full; retry later.
  virtual Status lead(ShardId shard, std::uint64_t epoch, const v1::ShardHandover* handover) = 0;

  /// Prepares a leader's shard for being copied. Its transient queues are logged from now on, and
  /// included in every checkpoint that starts later. `listener` receives each entry after the
  /// current ShardStatus::applied, up to and including the seal.
  virtual void begin_export(ShardId shard, EntryListener listener) = 0;
  /// Undoes begin_export() and throttle(). Also implied by lead().
  virtual void end_export(ShardId shard) = 0;
  /// Makes routers defer and retry the shard's publishes because of `cause`, so that a follower can
  /// catch up. Accepts publishes again if `cause` is nullopt.
  virtual void throttle(ShardId shard, std::optional<v1::Throttle> cause) = 0;

  /// Stops serving after begin_export(), and logs the waiting settles and `seal`. Returns the state
  /// that the next lead() needs, on this node or another. Keeps serving if the WAL is full.
  virtual Result<v1::ShardHandover> seal(ShardId shard, const SealCommand& seal) = 0;
};

}  // namespace segue::node
