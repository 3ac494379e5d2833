#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/log_record.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_reader.h"

namespace segue::storage {

/// A WAL file that contains records. It can be recycled once no shard needs any of them.
struct WalFileUse {
  std::uint64_t number = 0;
  std::uint64_t file_bytes = 0;         // its size on disk
  std::uint64_t used_bytes = 0;         // end offset of the last intact group commit
  std::map<ShardId, LogIndex> highest;  // highest index in the file, per shard
};

/// Partially written group commits left at the end of the log by a crash or power failure.
struct WalTornTail {
  std::string path;
  std::uint64_t offset = 0;  // where the log ends
  // The number of group commits after `offset` that recovery discarded. None is known to have been
  // synced. Zeros and stale data in a recycled file are not counted.
  std::uint64_t dropped_groups = 0;
  std::uint64_t dropped_bytes = 0;  // lower bound on the size of the discarded data
};

/// The result of recover_wal(), from which WalWriter::open() resumes.
struct RecoveredWal {
  std::vector<WalFileUse> files;       // files with records, in log order
  std::vector<std::uint64_t> unused;   // numbers of the trailing files without records
  std::vector<std::uint64_t> numbers;  // numbers of all files, ascending
  /// The number of the last file that holds a group commit, even one without records. 0 if no file
  /// does.
  std::uint64_t last_written = 0;
  std::uint64_t last_group = 0;
  std::uint64_t next_file = 1;  // higher than every file number in the directory
  std::uint64_t records = 0;
  std::optional<WalTornTail> torn;  // an interrupted last write, which the caller should log
  std::vector<Committed> ends;      // the highest index of each shard that has records
};

struct WalRecoveryOptions {
  std::string directory;        // holds the .wal files; need not exist
  std::uint64_t node_hash = 0;  // from wal_node_hash(); files with another hash are refused
  /// The last log index that each shard's checkpoint covers, or 0 without a checkpoint. Records up
  /// to that index are not replayed and may be missing. For a shard not in this map, the log may
  /// start at any index.
  std::map<ShardId, LogIndex> applied;
  /// Records of shards with an id below this value are verified but not replayed.
  std::uint32_t first_shard = 0;
  WalReading reading = WalReading::kPastCache;
};

/// Returns the hash that ties WAL files to the node that writes them.
std::uint64_t wal_node_hash(const std::string& cluster, const std::string& node_id);

/// Reads the log in order and calls `replay` for each record above its shard's `applied` index.
/// Stops if `replay` returns an error. Modifies no file, and holds one group in memory at a time.
///
/// Returns CORRUPTION, with file and offset, if synced data is damaged or missing;
/// docs/reference/storage-format.md explains how that differs from an interrupted last write.
/// Returns INVALID_CONFIG for another node's files or a newer format.
Result<RecoveredWal> recover_wal(FileSystem& files, const WalRecoveryOptions& options,
                                 const std::function<Status(const ReplayedRecord&)>& replay);

}  // namespace segue::storage
