#pragma once

#include <cstddef>
#include <string>

#include "common/base/status.h"

namespace segue {

/// Reads an entire file, following symbolic links. Returns IO_ERROR if it is unreadable. Returns
/// INVALID_CONFIG if it exceeds `max_bytes` or is not a regular file, since a pipe or device could
/// block forever. Error messages do not include the path.
Result<std::string> read_regular_file(const std::string& path, std::size_t max_bytes);

}  // namespace segue
