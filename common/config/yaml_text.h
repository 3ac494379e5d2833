#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/json/reader/json_input.h"

namespace segue {

/// Parses YAML into a JSON value. An unquoted scalar is a null, boolean or number if it would be
/// one in JSON (`~` and an empty value are also null). Other scalars are strings. Rejects anchors,
/// aliases, tags and nesting beyond 16 levels. Returns INVALID_CONFIG with one `file:line:column:
/// ...` line per problem.
Result<JsonValue> parse_yaml(std::string_view text, std::string_view file_name = {});

/// Formats `value` as YAML that parse_yaml() reads back unchanged.
std::string yaml_text(const JsonValue& value);

}  // namespace segue
