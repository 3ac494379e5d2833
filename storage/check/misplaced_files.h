#pragma once

#include <string>
#include <vector>

#include "storage/io/file_system.h"

namespace segue::storage {

/// A file or shard directory that was swapped, renamed or copied by hand.
struct MisplacedFile {
  std::string path;
  std::string expected_path;  // contains a <placeholder> if part of the path is unknown
  std::string description;    // the problem and its remedy, for the operator
};

/// Finds files in a node's `directory` that were moved or renamed, by comparing their checksummed
/// contents with their paths. Covers WAL files, checkpoints, shard directories and segment files.
/// Run this first, because other checks would report such files as corrupt.
///
/// Segment files are examined only if all shard directories are in place. Unreadable files are
/// skipped. Modifies nothing.
std::vector<MisplacedFile> find_misplaced_files(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
