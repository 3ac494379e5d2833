#pragma once

#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The directory in which a repair rebuilds the WAL.
inline constexpr const char* kRebuiltWalDirectory = "wal.repaired";
/// A repair creates this marker file once the rebuilt WAL is complete.
inline constexpr const char* kRebuiltWalMarker = "wal.repaired/whole";

/// Returns CORRUPTION if a repair was interrupted while moving rebuilt WAL files into `wal/`. A
/// node started in that state would silently lose the records in the files not yet moved.
Status expect_no_interrupted_repair(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
