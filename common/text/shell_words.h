#pragma once

#include <string>
#include <string_view>

// Puts users' text into a command that we suggest, so that the pasted command receives exactly
// that text and the shell runs no part of it.

namespace segue {

/// Returns `text` as one word of a shell command, in quotes only if it needs them. Text with
/// unprintable characters is written as $'a\x0ab', so the result is also safe for a terminal.
std::string shell_word(std::string_view text);

/// Returns an option with its value: `--queue jobs`, or `--queue=-jobs` for a value that would
/// otherwise look like another option.
std::string shell_option(std::string_view option, std::string_view value);

/// Returns a positional argument: `jobs`, or `-- -jobs` for one that would otherwise look like an
/// option. Requires that it ends the command, so pass any `options` here: the result is then
/// `jobs --wait` or `--wait -- -jobs`.
std::string shell_operand(std::string_view text, std::string_view options = {});

/// Returns a path as a positional argument: `data`, or `./-data` for one that would otherwise look
/// like an option.
std::string shell_path(std::string_view path);

}  // namespace segue
