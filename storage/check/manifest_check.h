#pragma once

#include <string>

#include "storage/check/check_report.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// If `directory` is a backup, verifies its manifest and the size and checksum of every listed
/// file, as a restore would.
void check_manifest(FileSystem& files, const std::string& directory, CheckReport& report);

}  // namespace segue::storage
