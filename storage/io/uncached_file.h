#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Opens a file for verification, bypassing the page cache where the file system allows it.
/// Requires that the offsets, sizes and buffers of all reads are aligned to 4096 bytes.
Result<std::unique_ptr<File>> open_to_check(FileSystem& files, const std::string& path);

}  // namespace segue::storage
