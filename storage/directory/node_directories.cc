#include "storage/directory/node_directories.h"

#include <fmt/format.h>

#include <array>
#include <utility>

#include "common/text/parse_integer.h"
#include "storage/directory/data_directory.h"

namespace segue::storage {

namespace {

/// Returns true if `directory` contains node data, even if its identity file is lost.
bool has_node_data(FileSystem& files, const std::string& directory) {
  constexpr std::array kNames{"identity", "wal", "shards", "catalog.db"};
  for (const char* const name : kNames) {
    if (files.exists(directory + "/" + name)) return true;
  }
  return false;
}

}  // namespace

Status expect_directory(FileSystem& files, const std::string& directory) {
  if (files.list(directory).is_ok()) return {};
  if (!files.exists(directory)) {
    return Status(Code::kNotFound,
                  directory + ": there is no such directory, or this user cannot reach it");
  }
  return Status(Code::kNotFound, directory + ": is not a directory, or this user cannot read it");
}

Result<std::vector<std::string>> find_node_directories(FileSystem& files,
                                                       const std::string& directory) {
  SEGUE_RETURN_IF_ERROR(expect_directory(files, directory));
  SEGUE_ASSIGN_OR_RETURN(names, files.list(directory));
  if (has_node_data(files, directory)) return std::vector<std::string>{directory};
  std::vector<std::string> nodes;
  for (const std::string& name : names) {
    if (has_node_data(files, fmt::format("{}/{}", directory, name)))
      nodes.push_back(fmt::format("{}/{}", directory, name));
  }
  if (!nodes.empty()) return nodes;
  return Status(
      Code::kInvalidConfig,
      directory + ": is not a data directory and contains none. Specify the configured data_dir");
}

Result<LockedDirectories> lock_node_directories(FileSystem& files, const std::string& directory) {
  LockedDirectories locked;
  locked.root = without_slash(directory);
  SEGUE_ASSIGN_OR_RETURN(nodes, find_node_directories(files, locked.root));
  locked.nodes = std::move(nodes);
  for (const std::string& node : locked.nodes) {
    auto lock = DataDirectory::lock_existing(files, node);
    if (lock.status().code() == Code::kIoError) {
      return Status(Code::kNotFound, lock.status().message() +
                                         ": run this command as the user that the node runs as");
    }
    if (!lock.is_ok()) return lock.status();
    locked.locks.push_back(std::move(*lock));
  }
  return locked;
}

std::optional<ShardId> shard_of_folder_name(std::string_view name) {
  const auto number = parse_integer<std::uint16_t>(name);
  if (!number || std::to_string(*number) != name) return {};
  return ShardId{*number};
}

}  // namespace segue::storage
