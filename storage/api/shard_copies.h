#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/log_record.h"

namespace segue::storage {

struct RecoveredShard;

/// Identifies this node's copy of a shard.
struct ShardCopy {
  std::uint64_t id = 0;
  std::uint64_t version = 0;  // of the placement record that created or dropped the copy
  bool dropped = false;       // true for a tombstone, which has no data and no id

  bool operator==(const ShardCopy&) const = default;
};

/// A part of a shard's snapshot.
struct SnapshotChunk {
  SharedBytes bytes = {};  // opaque and checksummed; for ShardImport::write()
  /// Round 1 copies all files. Each later round copies the changes since the previous one.
  std::uint32_t round = 0;
  std::uint64_t remaining_bytes = 0;  // left in this round
  /// True during the final round. The WAL is held from then on, so reading should not be delayed.
  bool final_round = false;
  bool last = false;      // true if this chunk completes the snapshot
  LogIndex applied = {};  // in the last chunk: the log index that the snapshot covers
};

/// Reads a snapshot of a running shard, and then the log records that follow it.
///
/// Each round asks for a checkpoint through DiskMaintenance::take_wanted_checkpoints(). The
/// snapshot is at least the second checkpoint since the export began. Its files may reflect later
/// settles, so a copy must replay the log up to the shard's current index before it serves.
///
/// At most one call may be pending, and every error is final. Destruction cancels the callback and
/// releases the WAL; it is allowed inside a callback.
class ShardExport {
 public:
  virtual ~ShardExport() = default;

  /// Reads the next chunk of about `max_bytes`. Fails with the error of a failed checkpoint or
  /// read, or with CORRUPTION if a file is lost. Must not be called after the last chunk.
  virtual void read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done) = 0;
  /// Reads about `max_bytes` of the committed records that follow `after`. The result is empty only
  /// if there were none. `after` must be at least SnapshotChunk::applied and the last index
  /// returned. Fails with RESOURCE_ERROR, as read() does, if the WAL could not be held any longer.
  virtual void read_log(LogIndex after, std::size_t max_bytes,
                        std::function<void(Result<std::vector<ReplayedRecord>>)> done) = 0;
};

/// Stages and installs a snapshot. The shard is a tombstone until install() succeeds.
///
/// Every error is final. Destruction cancels the callbacks and is allowed inside one. It also
/// deletes the files, unless install() has reported success.
class ShardImport {
 public:
  virtual ~ShardImport() = default;

  /// Verifies and writes the next chunk. Calls may overlap and complete in order; the caller limits
  /// their number. Fails with NO_SPACE, IO_ERROR, or CORRUPTION for an invalid chunk.
  virtual void write(SharedBytes chunk, std::function<void(Status)> done) = 0;
  /// Makes the copy durable and opens its segments. May be called once, while writes are pending.
  /// Afterwards, the shard's log continues at RecoveredShard::applied + 1. Fails like write(), also
  /// if the snapshot is incomplete.
  virtual void install(std::function<void(Result<RecoveredShard>)> done) = 0;
};

/// Creates, transfers and deletes a node's copies of shards.
///
/// Call only from the reactor thread, with shards below the shard count. No call blocks, and
/// callbacks run from DiskLog::poll(). Changes are atomic and take effect in call order. Exports
/// and imports must be destroyed before the DiskDataCenter.
class ShardCopies {
 public:
  virtual ~ShardCopies() = default;

  /// Returns the durable identity of the copy, or nullopt if there is no trace of the shard. A
  /// shard that has log records but was never given an identity has id 0 and version 0.
  virtual std::optional<ShardCopy> copy(ShardId shard) const = 0;
  /// Returns the size of the shard's segment files. Visits each of its stored queues.
  virtual std::uint64_t bytes(ShardId shard) const = 0;

  /// Durably sets the identity of the copy and keeps its data. A tombstone becomes an empty shard,
  /// whose log starts at index 1 once `done` has reported success.
  virtual void set_copy(ShardId shard, std::uint64_t id, std::uint64_t version,
                        std::function<void(Status)> done) = 0;
  /// Replaces the copy with a tombstone, deletes its files and releases its WAL records. Recovery
  /// does not report tombstones as shards. The caller must have stopped using the shard, and must
  /// not drop its queues. Pending storage calls still complete. Retry after an error.
  virtual void drop(ShardId shard, std::uint64_t version, std::function<void(Status)> done) = 0;

  /// Starts an export, which may keep up to `max_held_wal_bytes` of WAL files from being recycled.
  /// Requires that no other export exists.
  virtual std::unique_ptr<ShardExport> export_shard(ShardId shard,
                                                    std::uint64_t max_held_wal_bytes) = 0;
  /// Starts an import. It fails with PRECONDITION_FAILED if the shard has a copy that was not
  /// dropped. The shard must not be imported, dropped or set again while the import exists.
  virtual std::unique_ptr<ShardImport> import_shard(ShardId shard, std::uint64_t id,
                                                    std::uint64_t version) = 0;
};

}  // namespace segue::storage
