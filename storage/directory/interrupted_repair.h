#pragma once

#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The directory in which a repair rebuilds the WAL, and the file that marks that WAL as complete.
inline constexpr const char* kRebuiltWalDirectory = "wal.repaired";
inline constexpr const char* kRebuiltWalMarker = "wal.repaired/whole";

/// Returns CORRUPTION if a repair was interrupted while installing a rebuilt WAL. A node started in
/// that state would silently lose the records not yet installed.
Status expect_no_interrupted_repair(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
