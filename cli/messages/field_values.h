#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "segue/value.h"

namespace segue::cli {

/// Return header and argument values as JSON. See common/json/reader/field_json.h for the encoding.
std::string value_json(const client::Value& value);
std::string table_json(const client::Table& table);

/// Converts JSON to header and argument values. An error names the invalid member.
Result<client::Table> table_of(const JsonValue& json);

/// Parses `name=value` and adds it to `table`. true and false are booleans, and an integer is a
/// number if it prints as the same text. Any other value, or one in double quotes, is a string.
Status add_assignment(client::Table& table, std::string_view text);
/// Parses `name=value` like add_assignment() and adds it to `headers`. The value of
/// x-deduplication-id is always stored as a string, even if it looks like a number.
Status add_header(client::Table& headers, std::string_view text);

}  // namespace segue::cli
