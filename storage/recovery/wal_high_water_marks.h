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

/// The WAL positions that are known to be durable. If the next startup finds that the WAL ends
/// before them, data has been lost.
struct WalMarks {
  /// The number of the newest WAL file known to be durable, or 0 if there is none.
  std::uint64_t last_file = 0;
  /// Each shard's highest durable log index. A record is durable once it is synced to the WAL, or
  /// included in a checkpoint or catalog.db.
  std::map<ShardId, LogIndex> ends;

  bool operator==(const WalMarks&) const = default;
};

/// Detects lost WAL records and checkpoints at startup.
///
/// The durable WAL positions are recorded in a separate file, `log_ends`. A crash never undoes
/// durable data, so a WAL that ends before those positions is damaged. `log_ends` lags about a
/// second behind the WAL, so losing only the newest records can go undetected.
class WalHighWaterMarks {
 public:
  WalHighWaterMarks(FileSystem& files, const std::string& directory)
      : WalHighWaterMarks(files, directory, directory + "/log_ends") {}
  /// Uses the file `file` instead of `log_ends`.
  WalHighWaterMarks(FileSystem& files, std::string directory, std::string file)
      : files_(files), directory_(std::move(directory)), path_(std::move(file)) {}

  /// Loads the recorded WAL positions from `log_ends`, if that file exists. Fails with CORRUPTION,
  /// IO_ERROR, or INVALID_CONFIG for a newer format version. A failure loads nothing.
  Status load();
  const WalMarks& noted() const { return marks_; }
  /// Checks that recovery found everything that was recorded as durable. Returns CORRUPTION if the
  /// recorded WAL file is missing, or if a shard's recovered data ends before its recorded log
  /// index. Ignores the catalog's log.
  Status check(const std::vector<RecoveredShard>& checkpoints, const RecoveredWal& log) const;
  /// Describes the loss that check() reports, without its advice. Returns "" if nothing is lost.
  std::string describe_loss(const std::vector<RecoveredShard>& checkpoints,
                            const RecoveredWal& log) const;
  /// Returns INVALID_CONFIG if the data directory, whose shards end at `found`, is an old copy. For
  /// positions that were recorded outside the directory. Ignores the catalog's log.
  Status check_not_old_copy(const std::map<ShardId, LogIndex>& found) const;
  /// Stops expecting the empty files at the end of the WAL to exist. Call before recycling them, or
  /// a later startup could report them as lost. Updates the `log_ends` file, or deletes it if the
  /// write fails.
  Status lower_file_mark(const RecoveredWal& log);

  /// Remembers the durable WAL positions in `now`, without writing them to disk. Ignores a log
  /// index that is lower than the one already known. Returns true if any position changed.
  bool note(const WalMarks& now);
  /// Atomically replaces the `log_ends` file with `noted`. On failure the old file remains. May be
  /// called from any thread, but not concurrently.
  Status write(const WalMarks& noted) const;
  /// Deletes the `log_ends` file, so the next startup does not check for lost WAL files. Works on a
  /// full disk. May be called from any thread, but not concurrently with write().
  Status remove() const;

 private:
  /// Describes the durable records that recovery did not find. Returns "" if there are none.
  std::string lost_records(const std::vector<RecoveredShard>& checkpoints,
                           const std::vector<Committed>& log) const;

  FileSystem& files_;
  const std::string directory_;
  const std::string path_;
  WalMarks marks_;
};

}  // namespace segue::storage
