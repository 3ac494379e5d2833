#pragma once

#include <string>

#include "common/base/status.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "segue/v1/types.pb.h"

namespace segue {

using FieldMap = google::protobuf::Map<std::string, v1::FieldValue>;

/// Writes a field value as JSON that field_of() reads back. Bytes become {"$bytes": base64},
/// timestamps {"$timestamp_ms": milliseconds}, and NaN and infinities {"$double": name}. A table
/// that would look like one of these forms is wrapped in {"$table": ...}.
void write_field(JsonWriter& json, const v1::FieldValue& value);
/// Writes a table with its keys sorted, so that the output is deterministic.
void write_fields(JsonWriter& json, const FieldMap& fields);
/// These return the output of write_fields() or write_field() as a string.
std::string json_of(const FieldMap& fields);
std::string json_of(const v1::FieldValue& value);

/// These convert JSON back to field values. They return INVALID_CONFIG naming an invalid member.
Result<v1::FieldValue> field_of(const JsonValue& json);
Result<FieldMap> fields_of(const JsonValue& json);

}  // namespace segue
