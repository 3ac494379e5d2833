#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/disk_data_center.h"
#include "storage/api/log_record.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// High-water marks: how far the WAL is known to be durable, and so must reach at the next startup.
struct WalMarks {
  /// The WAL must reach at least this file number. Zero means that no WAL file is required.
  std::uint64_t last_file = 0;
  /// Each shard's highest durable log index, whether in the synced WAL, a checkpoint or catalog.db.
  std::map<ShardId, LogIndex> ends;

  bool operator==(const WalMarks&) const = default;
};

/// Detects lost WAL files and checkpoints by recording the WAL's progress in a separate file,
/// `log_ends`. A crash never undoes durable data, so a WAL that ends before the recorded positions
/// is damaged. The file may lag behind the WAL, in which case the loss of the newest records goes
/// undetected.
class WalHighWaterMarks {
 public:
  WalHighWaterMarks(FileSystem& files, std::string directory)
      : files_(files), directory_(std::move(directory)) {}

  /// Loads the recorded WAL positions from `log_ends`. No positions are loaded if the file is
  /// missing or on an error: CORRUPTION, IO_ERROR, or INVALID_CONFIG for a newer format version.
  Status load();
  const WalMarks& noted() const { return marks_; }
  /// Returns CORRUPTION if data recorded as durable is gone: the recorded WAL file is missing, or a
  /// shard's checkpoint and WAL both end before the shard's recorded log index. Checks only the
  /// first `shard_count` shards.
  Status check(std::uint32_t shard_count, const std::vector<RecoveredShard>& checkpoints,
               const RecoveredWal& log) const;
  /// Lowers WalMarks::last_file to the last WAL file that has records. Call before recycling empty
  /// WAL files, or a startup after a crash could report them as lost. Succeeds on a full disk.
  Status lower_file_mark(const RecoveredWal& log);

  /// Updates the recorded WAL positions in memory only. A shard's log index never decreases.
  /// Returns true if anything changed.
  bool note(const WalMarks& now);
  /// Atomically replaces the `log_ends` file with `noted`. On failure the old file remains. May be
  /// called from any thread, but not concurrently.
  Status write(const WalMarks& noted) const;
  /// Deletes the `log_ends` file, so the next startup does not check for lost WAL files. Works on a
  /// full disk. May be called from any thread, but not concurrently with write().
  Status remove() const;

 private:
  Status check_ends(std::uint32_t shard_count, const std::vector<RecoveredShard>& checkpoints,
                    const std::vector<Committed>& log) const;
  std::string path() const { return directory_ + "/log_ends"; }

  FileSystem& files_;
  const std::string directory_;
  WalMarks marks_;
};

}  // namespace segue::storage
