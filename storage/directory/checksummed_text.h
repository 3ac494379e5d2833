#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/text/parse_integer.h"

namespace segue::storage {

// Helpers for small text files that end with a checksum, such as identity and log_ends.

/// Appends the line `checksum: <16 hex digits>` to `lines`, which must end with a newline.
std::string with_checksum(std::string lines);

/// Verifies the checksum line and returns the text before it, or nothing on a mismatch. This runs
/// before the format version is read, so every future version must keep the same last line.
std::optional<std::string_view> checked_lines(std::string_view text);

/// Consumes a leading line "<label><value>" and returns the value, or nothing if it is absent.
std::optional<std::string_view> take_line(std::string_view& lines, std::string_view label);

/// Like take_line(), but also returns nothing if the value is not a decimal `Number`.
template <typename Number>
std::optional<Number> take_number_line(std::string_view& lines, std::string_view label) {
  return parse_integer<Number>(take_line(lines, label).value_or(""));
}

}  // namespace segue::storage
