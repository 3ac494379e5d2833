#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "storage/api/log_record.h"
#include "storage/api/wal_options.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// Reads the records of some shards from a part of one WAL file, which may be held or still being
/// written.
struct WalScan {
  WalFileUse file;
  std::uint64_t offset = 0;  // of the next group commit to read
  /// The last record of each shard that is not wanted, or has been read. `file` must have the next
  /// one, at `offset` or later.
  std::map<ShardId, LogIndex> after = {};
  std::vector<ReplayedRecord> records = {};
  std::optional<ShardId> incomplete = {};  // set if a failure concerns only this shard

  /// Adds about `max_bytes` to `records`, and advances `offset` and `after`. Scans only a few
  /// megabytes, so it may add nothing. Returns CORRUPTION if a record is missing. Blocks on I/O.
  Status run(FileSystem& files, const WalOptions& options, std::size_t max_bytes);
};

}  // namespace segue::storage
