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
  std::uint64_t file_bytes = 0;         // size of the file on disk
  std::uint64_t used_bytes = 0;         // end offset of the last intact group commit
  std::map<ShardId, LogIndex> highest;  // log index of each shard's last record in this file
};

/// Partially written group commits left at the end of the log by a crash or power failure.
struct WalTornTail {
  std::string path;
  std::uint64_t offset = 0;  // offset in the file `path` where the intact data ends
  // The number of group commits after `offset` that recovery discarded. Recovery found no evidence
  // that they had been synced. The count excludes zeros and old data left in a reused file.
  std::uint64_t dropped_groups = 0;
  std::uint64_t dropped_bytes = 0;  // lower bound on the size of the discarded data
};

/// The result of recover_wal(), from which WalWriter::open() resumes.
struct RecoveredWal {
  std::vector<WalFileUse> files;       // the WAL files that contain records, oldest first
  std::vector<std::uint64_t> unused;   // file numbers of the empty WAL files after the last record
  std::vector<std::uint64_t> numbers;  // file numbers of all WAL files, in ascending order
  /// The number of the last file that holds a group commit, even one without records. 0 if no file
  /// does.
  std::uint64_t last_written = 0;
  std::uint64_t last_group = 0;
  std::uint64_t next_file = 1;  // the file number to give to the next new WAL file
  std::uint64_t records = 0;
  /// Set if a crash interrupted the last write to the WAL. The caller should report this.
  std::optional<WalTornTail> torn;
  std::vector<Committed> ends;  // log index of each shard's last record in the WAL
};

struct WalRecoveryOptions {
  std::string directory;  // holds the .wal files; need not exist
  /// This node's wal_node_hash(). Recovery uses it to reject WAL files written by another node.
  std::uint64_t node_hash = 0;
  /// The last log index that each shard's checkpoint covers, or 0 without a checkpoint. Records up
  /// to that index are not replayed and may be missing. For a shard not in this map, the log may
  /// start at any index.
  std::map<ShardId, LogIndex> applied;
  /// If false, replays only the logs that `applied` omits, such as the catalog's. Verifies all.
  bool replays_known_shards = true;
  WalReading reading = WalReading::kPastCache;
};

/// Returns the hash that ties WAL files to the node that writes them.
std::uint64_t wal_node_hash(const std::string& cluster, const std::string& node_id);

/// Reads the WAL in order and calls `replay` for each record that is newer than its shard's
/// checkpoint. Stops if `replay` returns an error. Modifies no file. Holds only one group commit in
/// memory at a time.
///
/// Returns CORRUPTION if synced data is damaged or missing. The error names the file and offset. An
/// interrupted last write is not corruption (see docs/reference/storage-format.md). Returns
/// INVALID_CONFIG for another node's files or a newer format.
Result<RecoveredWal> recover_wal(FileSystem& files, const WalRecoveryOptions& options,
                                 const std::function<Status(const ReplayedRecord&)>& replay);

}  // namespace segue::storage
