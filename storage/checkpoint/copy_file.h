#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/shard_copies.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The file shards/<shard>/copy. Replacing it is the atomic step that installs or drops a copy. A
/// shard that has never moved needs none.
struct CopyFile {
  ShardId shard = {};
  ShardCopy copy = {};
  /// Recovery skips this shard's WAL records up to this stored index. They were written before the
  /// shard last left this node.
  LogIndex log_start = {};
  /// Added to a log index to get the stored index, which the node's files use. Stored indexes only
  /// increase, even if a new copy has a shorter log than the previous one.
  std::uint64_t shift = 0;

  std::string encode() const;
};

/// Returns the shard's directory within the data directory `root`.
std::string shard_directory(const std::string& root, ShardId shard);

/// The subdirectory of a shard's directory in which a snapshot arrives. It is no part of any copy,
/// and can be deleted while the node is stopped.
inline constexpr const char* kStagingName = "incoming";
std::string staging_directory(const std::string& root, ShardId shard);

/// Returns the copy file in a shard's `directory`, or nullopt if there is none. Fails with
/// CORRUPTION, IO_ERROR, or INVALID_CONFIG for a newer format.
Result<std::optional<CopyFile>> read_copy_file(FileSystem& files, const std::string& directory);

/// Returns true if `directory` has an intact tombstone. Its other files are then meaningless: they
/// are being deleted, or are part of an unfinished import.
bool has_tombstone(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
