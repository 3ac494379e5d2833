#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue::cli {

inline constexpr std::size_t kMaxSetupFileBytes = std::size_t{64} << 20;

/// Reads a text file of up to kMaxSetupFileBytes. The message of an error names the file.
Result<std::string> read_setup_file(const std::string& path);

/// Returns true if `path` exists, or if that cannot be determined.
bool may_exist(const std::string& path);

/// Creates or replaces a file, so that readers see the old or the new content even after a crash.
/// The file belongs to the caller, and to `group` if one is given. Returns IO_ERROR on failure.
Status replace_file(const std::string& path, std::string_view content, mode_t mode = 0600,
                    std::optional<gid_t> group = {});

}  // namespace segue::cli
