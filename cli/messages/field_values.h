#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/text/json_input.h"
#include "common/text/json_output.h"
#include "segue/value.h"

namespace segue::cli {

/// The client's typed values as JSON (common/protocol/field_json.h).
void write_value(JsonWriter& json, const client::Value& value);
void write_table(JsonWriter& json, const client::Table& table);

/// The way back. Errors say which member is wrong.
Result<client::Value> value_of(const JsonValue& json);
Result<client::Table> table_of(const JsonValue& json);

/// `name=value` as options give it: a whole number, true or false become that, everything else is
/// text; `name="12"` keeps a number text.
Status add_assignment(client::Table& table, std::string_view text);
/// The same for a message's header: what names it for deduplication is text, also of digits alone.
Status add_header(client::Table& headers, std::string_view text);

}  // namespace segue::cli
