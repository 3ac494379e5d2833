#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Writes "<total>\t<valid>\n" to `queue_stat` in the queue's directory. `total` counts the stored
/// messages, and `valid` counts the unsettled ones. The file is for operators only; it is never
/// synced or read back.
Status write_queue_stat(FileSystem& files, const std::string& directory, std::uint64_t total,
                        std::uint64_t valid);

}  // namespace segue::storage
