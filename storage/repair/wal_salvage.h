#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "storage/api/log_record.h"
#include "storage/check/log_content.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Describes the readable parts of a possibly corrupt WAL.
struct WalSurvey {
  /// True if normal recovery can read the WAL. If false, the WAL is corrupt. The survey then also
  /// includes the intact records that follow the corruption.
  bool contiguous = false;
  std::map<ShardId, RangeSet> records;  // log indexes of each shard's readable records
  /// Which messages the readable records enqueue or settle. Omits records that a checkpoint already
  /// includes.
  LogContent content;
  /// The number of lost group commits, counted from the gaps in their sequence numbers.
  std::uint64_t missing_groups = 0;
  std::vector<std::string> unreadable;       // files with a corrupt header
  std::vector<std::string> truncated;        // files shorter than their header specifies
  std::vector<std::string> with_bad_blocks;  // files with unreadable disk blocks
  std::uint64_t highest_file = 0;            // highest WAL file number, or 0
  std::uint64_t largest_file = 0;            // size of the largest WAL file, in bytes
};

/// A hole in a shard's log: records that cannot be read.
struct WalHole {
  ShardId shard;
  LogIndex first;
  LogIndex last;
};

/// Copies the records of every intact group commit from a corrupt WAL to a new WAL. Does not modify
/// the original files. Not thread-safe.
class WalSalvage {
 public:
  WalSalvage(FileSystem& files, std::string directory, std::uint64_t node_hash)
      : files_(files), directory_(std::move(directory)), node_hash_(node_hash) {}

  /// Decodes which messages a WAL record enqueues or settles.
  using Interpret = std::function<void(const ReplayedRecord&, LogContent&)>;

  /// Scans all WAL files and reports what is readable. `applied` holds the last log index in each
  /// shard's checkpoint. Fails with IO_ERROR, or with INVALID_CONFIG if the WAL belongs to another
  /// node.
  Result<WalSurvey> survey(const std::map<ShardId, LogIndex>& applied, const Interpret& interpret);

  struct Rules {
    /// The last log index in each shard's checkpoint. Only later records are copied to the new WAL.
    std::map<ShardId, LogIndex> applied;
    /// An encoded no-op command, written in place of each lost record to keep indexes contiguous.
    std::string filler;
    /// Shards whose logs cannot tolerate a gap. If one of their records is lost, all later records
    /// of that shard are dropped.
    std::vector<ShardId> strict;
  };
  struct Written {
    std::uint64_t records = 0;
    std::vector<WalHole> holes;
    std::map<ShardId, LogIndex> ends;
    /// For each shard, the number of readable records that were discarded because they follow a
    /// lost record.
    std::map<ShardId, std::uint64_t> dropped;
  };
  /// Writes the readable records, in order, to a new synced WAL in `directory`, numbering its files
  /// from `first_file`. Requires a previous call to survey().
  Result<Written> write(const std::string& directory, std::uint64_t first_file,
                        std::uint64_t file_bytes, const Rules& rules);

 private:
  struct GroupPosition {
    std::uint64_t offset;
    std::uint64_t sequence;
  };
  struct LogFile {
    std::uint64_t number;
    std::string path;
    std::vector<GroupPosition> groups;  // the file's intact group commits, in order
  };
  Status find_groups(LogFile& file, WalSurvey& survey);
  Status find_all_groups(WalSurvey& survey);
  /// Calls `take` for every readable record, in the order in which the records were written.
  Status each_record(const std::function<Status(const ReplayedRecord&)>& take);

  FileSystem& files_;
  const std::string directory_;
  const std::uint64_t node_hash_;
  std::vector<LogFile> log_;
};

}  // namespace segue::storage
