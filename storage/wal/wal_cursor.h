#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "storage/api/log_record.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// Reads one shard's records from a WAL that is being written. Remembers its file offset between
/// calls. Blocks on I/O. Not thread-safe.
class WalCursor {
 public:
  WalCursor(FileSystem& files, std::string directory, std::uint64_t node_hash, ShardId shard)
      : files_(files), directory_(std::move(directory)), node_hash_(node_hash), shard_(shard) {}

  /// Returns about `max_bytes` of the records that follow `after`. Requires that `file` holds the
  /// first of them, and that no earlier call has returned it. Scans only a few megabytes, so the
  /// result may be empty. Returns CORRUPTION if the record cannot be found.
  Result<std::vector<ReplayedRecord>> read(const WalFileUse& file, LogIndex after,
                                           std::size_t max_bytes);

 private:
  FileSystem& files_;
  const std::string directory_;
  const std::uint64_t node_hash_;
  const ShardId shard_;
  std::uint64_t number_ = 0;
  std::uint64_t offset_ = 0;
};

}  // namespace segue::storage
