#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue {

/// The error message for a file in any other encoding than UTF-8.
inline constexpr std::string_view kNotUtf8Text =
    "this is not UTF-8 text; PowerShell writes UTF-16, so save it as UTF-8";

/// Returns the contents of a text file without the byte order mark that some editors put first.
///
/// Returns INVALID_CONFIG with "line N: " and kNotUtf8Text if `bytes` is not UTF-8. A zero byte is
/// refused too: no text has one, but UTF-16 has one beside every ASCII character.
Result<std::string_view> utf8_text(std::string_view bytes);

/// Returns `text` up to its first line ending, which may be LF, CRLF or CR.
std::string_view first_line(std::string_view text);

/// Reads a file with read_regular_file() and returns its utf8_text(). Line endings are unchanged.
/// Error messages do not include the path.
Result<std::string> read_text_file(const std::string& path, std::size_t max_bytes);

/// The size limit of a file that contains a password or a token.
inline constexpr std::size_t kMaxSecretFileBytes = std::size_t{1} << 20;

/// Returns the password or token in a text file, which is its first line and may be empty.
Result<std::string> read_secret_file(const std::string& path);

}  // namespace segue
