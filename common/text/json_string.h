#pragma once

#include <string>
#include <string_view>

namespace segue {

/// Appends `value` to `out` as a quoted JSON string. Replaces invalid UTF-8 with U+FFFD.
void append_json_string(std::string& out, std::string_view value);

}  // namespace segue
