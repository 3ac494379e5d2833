#include "storage/directory/damaged_directory.h"

#include <fmt/format.h>

#include <algorithm>

#include "storage/directory/data_directory.h"

namespace segue::storage {

namespace {

// Gets its final name once it has all the files.
constexpr const char* kUnfinishedDamagedName = "damaged.new";

}  // namespace

bool was_repaired(FileSystem& files, const std::string& directory) {
  const auto names = files.list(directory);
  return names && std::ranges::any_of(
                      *names, [](const std::string& name) { return name.starts_with("repair-"); });
}

bool is_partly_set_aside(FileSystem& files, const std::string& directory) {
  return files.exists(directory + "/" + kUnfinishedDamagedName);
}

Status set_data_aside(FileSystem& files, const std::string& directory) {
  const auto lock = DataDirectory::lock_existing(files, directory);
  if (!lock) return lock.status();
  const std::string unfinished = directory + "/" + kUnfinishedDamagedName;
  const std::string finished = directory + "/" + kDamagedDirectoryName;
  SEGUE_RETURN_IF_ERROR(remove_tree(files, finished));
  SEGUE_RETURN_IF_ERROR(files.make_directories(unfinished));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(directory));
  SEGUE_ASSIGN_OR_RETURN(names, files.list(directory));
  for (const std::string& name : names) {
    if (name == kUnfinishedDamagedName || name == "node.lock" || name == "lost+found") continue;
    SEGUE_RETURN_IF_ERROR(files.rename(fmt::format("{}/{}", directory, name),
                                       fmt::format("{}/{}", unfinished, name)));
  }
  SEGUE_RETURN_IF_ERROR(files.sync_directory(unfinished));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(directory));
  SEGUE_RETURN_IF_ERROR(files.rename(unfinished, finished));
  return files.sync_directory(directory);
}

}  // namespace segue::storage
