#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/messages/expiry.h"
#include "storage/api/gc_options.h"
#include "storage/api/scrub_options.h"

namespace segue::storage {

/// One segment of a queue: a data file and its index.
struct StoredSegment {
  enum class State { kActive, kFull, kSealed, kCompacting, kMerging };
  Sequence first;  // no message in the segment has a lower sequence number
  Sequence last;
  std::uint32_t generation = 0;
  State state = State::kActive;
  std::uint64_t bytes = 0;        // size of the data and index files together
  std::uint64_t valid_bytes = 0;  // size the files would have without settled messages
  std::uint32_t messages = 0;
  std::uint32_t valid = 0;
  std::int64_t expires_ms = kNever;  // no message in the segment expires before this time
};

/// Options for backing up a running node.
struct BackupOptions {
  std::string target;                            // an empty or nonexistent directory
  std::uint64_t keep_free = 0;                   // bytes to leave free on the target file system
  std::uint64_t bytes_per_second = 64ull << 20;  // rate limit for copying sealed segments
  std::string allowed_below = {};                // if set, `target` must be in this directory
  std::uint64_t id = 0;                          // see BackupManifest::id
  /// If set, the backup waits for continue_backup() before its snapshot, and again after it.
  bool waits = false;
};

/// Progress of the running backup, or the result of the most recent one.
struct BackupState {
  enum class Stage { kNone, kRunning, kDone, kFailed };
  Stage stage = Stage::kNone;
  std::string target;
  Status failure;           // set in stage kFailed
  std::uint64_t files = 0;  // files copied so far
  std::uint64_t copied_bytes = 0;
  std::uint64_t total_bytes = 0;  // total bytes to copy; 0 until that is known
  bool waiting = false;           // see BackupOptions::waits
};

struct DiskStats {
  std::uint64_t wal_bytes = 0;       // size of the WAL files that cannot be recycled yet
  std::uint64_t held_wal_bytes = 0;  // size of further files that are kept only for other nodes
  /// The size of the WAL from its oldest uncheckpointed record to its end.
  std::uint64_t wal_bytes_since_checkpoint = 0;
  /// Increases when the WAL is idle, and a checkpoint of all changed shards would let it shrink.
  std::uint64_t wal_shrink_requests = 0;
  std::uint64_t free_bytes = 0;  // free space on the file system; refreshed about once a second
  /// The approximate size of the messages that were passed to store(), and may not have been in
  /// their files when `free_bytes` was measured.
  std::uint64_t unmeasured_bytes = 0;
  /// True if the WAL is nearly full. It then refuses publishes but still accepts acks.
  bool wal_space_low = false;
  bool wal_out_of_space = false;  // true if the WAL is nearly full and cannot create another file
  std::string wal_problem = {};   // the system's reason for wal_out_of_space
  std::uint64_t quarantined = 0;  // damaged messages saved in the quarantine file
  GcStats gc;
  ScrubStats scrub;
};

/// Checkpoints, garbage collection, backups and statistics of a node's storage.
///
/// Call only from the reactor thread unless noted otherwise. `done` callbacks run from
/// DiskLog::poll().
class DiskMaintenance {
 public:
  virtual ~DiskMaintenance() = default;

  // ---- checkpoints

  /// Saves the shard's serialized `state` as of log index `applied`. Syncs the shard's segments and
  /// indexes first. The caller must already have stored every unsettled message enqueued up to
  /// `applied`.
  ///
  /// On success, the WAL may discard the shard's records up to `applied`. NO_SPACE leaves the old
  /// checkpoint in place.
  virtual void checkpoint(ShardId shard, LogIndex applied, std::string state,
                          std::function<void(Status)> done) = 0;
  /// Lets the WAL discard the shard's records up to `applied` without a checkpoint. Used for the
  /// catalog, whose state is durable in its own database.
  virtual void release_log(ShardId shard, LogIndex applied) = 0;
  /// Returns the shards that prevent the oldest WAL file from being recycled. Each needs a call to
  /// checkpoint() or release_log(). Returns an empty list if that file is still being written.
  virtual std::vector<ShardId> pinning_log() const = 0;

  /// Returns and clears the set of shards whose garbage collection or export needs a checkpoint.
  virtual std::vector<ShardId> take_wanted_checkpoints() = 0;

  // ---- garbage collection

  /// Lists up to `limit` of the queue's segments in order, starting after sequence `after`. `rule`
  /// is used to compute their expiry times.
  virtual std::vector<StoredSegment> segments(QueueId queue, Sequence after, std::size_t limit,
                                              const ExpiryRule& rule) const = 0;
  /// Runs, pauses or resumes garbage collection for `queue`. Pass nullopt for all queues.
  /// GcCommand::kRun returns PRECONDITION_FAILED while collection is paused.
  virtual Status collect(GcCommand command, std::optional<QueueId> queue) = 0;
  virtual QueueGc collecting(QueueId queue) const = 0;
  /// Overrides the node's GC thresholds for `queue` until the queue is dropped.
  virtual void set_gc(QueueId queue, const GcOverrides& overrides) = 0;

  // ---- backup

  /// Starts a backup in the background. The backup is crash-consistent and includes all data that
  /// has committed at the time of this call.
  ///
  /// The backup is complete once its manifest is written. A failed or cancelled backup leaves no
  /// files behind. Returns PRECONDITION_FAILED if another backup is running.
  virtual Status begin_backup(BackupOptions options) = 0;
  /// Ends the wait of a backup that is `waiting`. The snapshot includes all data that has committed
  /// at the time of the first call. Checkpoints are suspended while a backup waits.
  virtual void continue_backup() = 0;
  /// Cancels the running backup, if any. The cancellation completes asynchronously.
  virtual void cancel_backup() = 0;
  virtual BackupState backup() const = 0;

  // ---- other work

  /// Runs `work` on the background thread, then `done` on the reactor thread.
  virtual void run_in_background(std::function<void()> work, std::function<void()> done) = 0;

  /// Returns the id of the catalog (the cluster metadata) that the stored messages belong to, or 0
  /// if none is recorded. Call before any background work starts.
  ///
  /// Each catalog gets a random id when it is created, so a catalog recreated after data loss has a
  /// different id.
  virtual std::uint64_t catalog_id() const = 0;
  /// Durably saves the id of the catalog that the stored messages belong to. On NO_SPACE or
  /// IO_ERROR, the old id remains. This call blocks, so after startup it must run on the background
  /// thread.
  virtual Status set_catalog_id(std::uint64_t catalog_id) = 0;
  virtual DiskStats stats() const = 0;
};

}  // namespace segue::storage
