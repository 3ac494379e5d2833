#pragma once

#include <string_view>

namespace segue {

/// Prints `text` to standard error, prefixing each line with the program's name.
void print_program_error(std::string_view program, std::string_view text);

}  // namespace segue
