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

/// Finds WAL files, checkpoints, shard directories and segment files in a node's `directory` whose
/// checksummed contents contradict their path. Such files are intact, but every other check would
/// report them as corrupt, so run this first.
///
/// Segment files are examined only if all shard directories are in place. Unreadable files are
/// skipped. Modifies nothing.
std::vector<MisplacedFile> find_misplaced_files(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
