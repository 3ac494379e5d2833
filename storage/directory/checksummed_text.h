#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace segue::storage {

// Small files of text that end with a checksum: identity, log_ends, the manifest of a backup.

/// `lines`, each with its line break, and the line `checksum: <16 hexadecimal digits>` behind them.
std::string with_checksum(std::string lines);

/// The lines in front of that last one; nothing if the text is damaged. To be asked before anything
/// in it is believed, the format version too: so every later version ends in the same way.
std::optional<std::string_view> checked_lines(std::string_view text);

/// Takes the line "<label><value>" off the front of `lines`: the value.
std::optional<std::string_view> take_line(std::string_view& lines, std::string_view label);

}  // namespace segue::storage
