#pragma once

#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Returns true if `directory` still has the folder in which a repair saved the original files.
bool was_repaired(FileSystem& files, const std::string& directory);

/// Empties a data directory by moving its contents into the subdirectory kDamagedDirectoryName,
/// whose previous contents are deleted. Returns INVALID_CONFIG if the directory is in use.
Status set_data_aside(FileSystem& files, const std::string& directory);

/// Returns true if set_data_aside() was interrupted. It must then be repeated before the directory
/// is opened, because the remaining files are incomplete.
bool is_partly_set_aside(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
