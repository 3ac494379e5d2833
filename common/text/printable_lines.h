#pragma once

#include <string>
#include <string_view>

namespace segue {

/// Returns a complete message or report with all unprintable characters escaped, except newlines,
/// so that no name or path in it can control the terminal. JSON keeps its meaning, because
/// characters beyond ASCII are written as \uNNNN.
std::string printable_lines(std::string_view text);

}  // namespace segue
