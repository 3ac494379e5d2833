#pragma once

#include <string>
#include <string_view>

#include "cli/args/options.h"

namespace segue::cli {

/// Returns the argument part of a usage line, such as " [OPTIONS] QUEUE [FILE]".
std::string usage_text(const OptionTable& table);

/// Returns the sections of --help about arguments, options and global options. Only names the
/// global options, unless `describes_globals` is set.
std::string options_help(const OptionTable& table, bool describes_globals = false);

/// Word-wraps each line of `text`. Indented lines, such as examples, are left as they are.
std::string wrap_paragraphs(std::string_view text);

}  // namespace segue::cli
