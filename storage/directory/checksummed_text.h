#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace segue::storage {

// Helpers for small text files that end with a checksum: identity, log_ends and backup manifests.

/// Appends the line `checksum: <16 hex digits>` to `lines`, which must end with a newline.
std::string with_checksum(std::string lines);

/// Verifies the checksum line and returns the text before it, or nothing on a mismatch. This runs
/// before the format version is read, so every future version must keep the same last line.
std::optional<std::string_view> checked_lines(std::string_view text);

/// Consumes a leading line "<label><value>" and returns the value, or nothing if it is absent.
std::optional<std::string_view> take_line(std::string_view& lines, std::string_view label);

}  // namespace segue::storage
