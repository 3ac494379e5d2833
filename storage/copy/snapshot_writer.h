#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/ids.h"
#include "storage/copy/snapshot_format.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Applies snapshot chunks to a staging directory. Background thread only.
class SnapshotWriter {
 public:
  SnapshotWriter(FileSystem& files, std::string directory)
      : files_(files), directory_(std::move(directory)) {}

  /// Verifies and applies the next chunk. After an error, every call returns that error.
  Status write(std::string_view chunk);
  /// Returns the log index that the snapshot covers, or an error if it is incomplete. The files of
  /// a complete snapshot are synced, but their directories are not.
  Result<LogIndex> applied() const;

 private:
  Status apply(const SnapshotPiece& piece);
  Status write_piece(const std::string& path, const SnapshotPiece& piece);
  Status close_file();

  FileSystem& files_;
  const std::string directory_;
  std::unique_ptr<File> file_;  // the only file with unsynced writes
  std::uint64_t unsynced_bytes_ = 0;
  std::uint64_t chunks_ = 0;
  std::optional<LogIndex> applied_;
  Status status_;
};

}  // namespace segue::storage
