#pragma once

#include <span>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/json/reader/json_input.h"

namespace segue {

/// Parses YAML into a JSON value, for editing a file without changing its values. An unquoted
/// scalar is a boolean or a number only if JSON prints that as the same text. Follows the rules of
/// parse_config_tree(). Returns INVALID_CONFIG with one `file:line:column: ...` line per problem.
Result<JsonValue> parse_yaml(std::string_view text, std::string_view file_name = {});

/// Like parse_yaml(), but an unquoted scalar has the type that YAML 1.2's core schema gives it, so
/// `0x1F` is 31 and `True` is true. Only the keys in `may_be_empty` may lack a value.
Result<JsonValue> parse_typed_yaml(std::string_view text, std::string_view file_name,
                                   std::span<const std::string_view> may_be_empty);

/// Formats `value` as YAML that parse_yaml() reads back unchanged.
std::string yaml_text(const JsonValue& value);

}  // namespace segue
