#pragma once

#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Runs the verification phase of startup on `directory` and returns the error that would stop the
/// node, if any. Modifies nothing and ignores the catalog. The caller must hold the directory lock.
Status dry_run_recovery(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
