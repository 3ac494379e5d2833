#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Checks that `directory` is a readable directory. Returns NOT_FOUND with the reason otherwise.
Status expect_directory(FileSystem& files, const std::string& directory);

/// Finds node data directories. `directory` may be one itself, or may be the parent of several, as
/// with `segue up`. Returns INVALID_CONFIG if there are none.
Result<std::vector<std::string>> find_node_directories(FileSystem& files,
                                                       const std::string& directory);

/// Holds the locks on a set of data directories, so that no node can start in them.
struct LockedDirectories {
  std::string root;  // the requested directory, without a trailing slash
  std::vector<std::string> nodes;
  std::vector<std::unique_ptr<FileLock>> locks;
};

/// Locks every directory from find_node_directories(). Returns INVALID_CONFIG if one is in use.
Result<LockedDirectories> lock_node_directories(FileSystem& files, const std::string& directory);

/// Parses the name of a directory in `shards/`. Returns nothing unless it is a decimal number.
std::optional<ShardId> shard_of_folder_name(std::string_view name);

}  // namespace segue::storage
