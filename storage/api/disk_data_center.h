#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "common/base/status.h"
#include "storage/api/disk_log.h"
#include "storage/api/disk_maintenance.h"
#include "storage/api/gc_options.h"
#include "storage/api/log_record.h"
#include "storage/api/message_store.h"
#include "storage/api/scrub_options.h"
#include "storage/api/segment_damage.h"
#include "storage/api/shard_copies.h"

namespace segue {
class Logger;
}  // namespace segue

namespace segue::storage {

class HeldLog;

/// A segment that a checkpoint lists but whose .data file no longer exists. This is normal if all
/// its messages were settled after the checkpoint. Otherwise, messages were lost.
struct MissingSegment {
  QueueId queue;
  std::string path;  // path of the .data file
  Sequence first;
  Sequence last;
  std::uint32_t valid = 0;  // number of messages that were unsettled at the checkpoint
};

/// A shard as restored from its last checkpoint and its index files, before log replay.
struct RecoveredShard {
  ShardId shard;
  LogIndex applied;   // index of the last log record that the checkpoint covers, or 0 if none
  std::string state;  // the blob passed to checkpoint(); empty without a checkpoint
  std::vector<StoredQueue> queues;
  /// Segments whose data file is gone. Log replay determines whether their messages were lost.
  std::vector<MissingSegment> missing = {};
};

/// A node's storage engine: everything the node keeps on disk. Created by open_disk_data_center().
///
/// Code that needs only the log, the message store or maintenance should take that interface
/// instead.
class DiskDataCenter : public DiskLog, public MessageStore, public DiskMaintenance {
 public:
  virtual ShardCopies& copies() = 0;
  /// Returns null if the log cannot be kept for other nodes.
  virtual HeldLog* held_log() { return nullptr; }
  /// Waits for all pending work and closes the files. Must be the last call.
  virtual void stop() = 0;
};

/// The result of verifying the entire log at startup.
struct VerifiedLog {
  /// The WAL records that hold changes to the catalog (the cluster's metadata), in order. They
  /// belong to no real shard, so their shard number is kCatalogLogId.
  std::vector<ReplayedRecord> catalog_records;
  /// The log index of the last catalog change known to be on disk before this restart. Used to
  /// detect data loss: the recovered catalog must include that change.
  LogIndex catalog_durable_end;
  /// The random id of the catalog that the stored messages belong to, or 0 if none is recorded.
  std::uint64_t catalog_id = 0;
};

/// A node's storage location and settings.
struct DiskOptions {
  std::string directory;
  std::string cluster;
  std::string node_id;
  /// Applies to a new directory. See ShardCopies::shard_count().
  std::uint32_t shard_count = 32;
  /// The path of a second `log_ends` file outside `directory`, or empty. Startup refuses a
  /// directory that is older than this file, unless it was restored or `accepts_old_copy` is set.
  std::string outer_log_ends;
  bool accepts_old_copy = false;
  /// How long to wait for the directory lock. A process that was just killed holds the lock until
  /// the kernel has cleaned it up.
  std::chrono::milliseconds lock_timeout{0};
  std::uint64_t wal_file_bytes = 64ull << 20;
  std::uint64_t segment_bytes = 64ull << 20;
  std::uint64_t wal_reserve_bytes = 64ull << 20;  // WAL space kept for acks on a full disk
  std::uint64_t wal_spare_bytes = 128ull
                                  << 20;  // how many bytes of old WAL files to keep for reuse
  /// If true, the reserves of the WAL and of compaction are kept only while the disk is short of
  /// free space. Otherwise the WAL grows and shrinks with the load.
  bool reserves_on_demand = false;
  /// If true, append() may return NO_SPACE on a nearly full disk until the next WAL file is ready,
  /// so that a burst cannot take the reserve. The caller must retry.
  bool refuses_bursts = false;
  /// How long WAL records without LogRecord::sync may stay unsynced. 0 selects 1000 ms.
  std::uint32_t sync_interval_ms = 0;
  bool direct_io = true;  // use O_DIRECT for the WAL where it is supported
  /// Bypasses the page cache for segment I/O. If false, recently stored messages are faster to
  /// read, but they evict other processes' data from the cache.
  bool segments_past_page_cache = true;
  /// Prefetches segment data on a helper thread. Enabled by open_disk_data_center().
  bool segments_read_ahead = false;
  std::size_t kept_read_bytes = 8u << 20;     // max size of the idle read buffers kept for reuse
  std::optional<GcOptions> gc = GcOptions();  // if unset, only fully settled segments are deleted
  /// Configures background verification of segment checksums. Disabled if its rate is 0.
  ScrubOptions scrub;
  /// Called once the checkpoints and the WAL are verified, before any file is modified, so that the
  /// caller can run its own startup checks. An error aborts the start.
  std::function<Status(const VerifiedLog&)> log_verified;
  /// Called once before the WAL is read. Returns the index through which the caller has saved the
  /// catalog. VerifiedLog::catalog_records then omits those records, which can fill the entire WAL.
  std::function<LogIndex()> saved_catalog_index = [] { return LogIndex(); };
  /// Returns a queue's name, for use in the name of its directory. Called on the reactor thread
  /// when the queue's first message is stored. If unset, directories are named by id only.
  std::function<std::string(QueueId)> queue_name;
  /// Called on any thread when poll() has work to do. Must not block.
  std::function<void()> wakeup;
  /// Called on any thread when a sync fails. The default prints the error and exits with code 71.
  std::function<void(const Status&)> fatal;
  /// If set, called on any thread with the duration of each sync of the WAL. Must not block.
  std::function<void(Duration)> wal_synced = {};
  /// If set, called from poll() for the damage that recovery, reads, compaction and the scrubber
  /// have found. The same damage may be reported more than once.
  std::function<void(const SegmentDamage&)> damage_found = {};
  /// Logs recovery actions and damage. May be null. Must outlive the DiskDataCenter.
  Logger* logger = nullptr;
  /// Defaults to the system clock. Must outlive the DiskDataCenter.
  const Clock* clock = nullptr;
  /// Generates the checksum salts of WAL files. Null selects the system generator. Must outlive the
  /// DiskDataCenter.
  Random* random = nullptr;
  /// Runs the WAL without a thread. See WalOptions::may_write.
  std::function<bool()> wal_may_write = {};
};

class FileSystem;

/// Time spent on the log at startup. The log is read twice: from disk to verify it before anything
/// is modified, then mostly from the page cache to replay it.
struct LogRecoveryTimes {
  std::uint64_t bytes = 0;  // total size of the WAL's contents, excluding preallocated space
  Duration verifying{0};
  Duration replaying{0};
};

/// An open data directory, after its checkpoints were loaded and the log was replayed.
struct OpenedDisk {
  std::unique_ptr<DiskDataCenter> disk;
  /// Each shard's last log index, from its WAL records or its checkpoint, whichever is higher.
  std::vector<Committed> log_ends;
  LogRecoveryTimes log;
};

/// Creates the data directory if necessary, locks it, checks its identity and recovers it.
///
/// Recovery has three steps:
/// - The checkpoints, the indexes and the log are verified.
/// - `shards_ready` receives the checkpoints. It must not start any I/O.
/// - `replay` receives each record that is newer than its shard's checkpoint, in log order.
///
/// Catalog records go to `log_verified` instead of `replay`. If verification fails, no existing
/// file except `node.lock` is modified.
///
/// Returns INVALID_CONFIG if the directory is in use, belongs to another node or cluster, or has a
/// different shard count. Other errors are CORRUPTION, with file and offset, and IO_ERROR.
Result<OpenedDisk> open_disk_data_center(
    FileSystem& files, DiskOptions options,
    const std::function<Status(DiskDataCenter&, std::vector<RecoveredShard>)>& shards_ready,
    const std::function<Status(const ReplayedRecord&)>& replay);

}  // namespace segue::storage
