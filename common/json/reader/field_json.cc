#include "common/json/reader/field_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>
#include <vector>

#include "common/crypto/base64.h"

namespace segue {

namespace {

Status invalid_field(std::string message) {
  return Status(Code::kInvalidConfig, std::move(message));
}

// Returns true if an object whose only member has this name is a value of another type.
bool is_type_tag(std::string_view name) {
  return name == "$bytes" || name == "$timestamp_ms" || name == "$double" || name == "$table";
}

// Keeps the sign of a NaN, because that of .NET and of x86 arithmetic is negative.
std::string non_finite_name(double number) {
  return fmt::format("{}{}", std::signbit(number) ? "-" : "",
                     std::isnan(number) ? "NaN" : "Infinity");
}

Result<v1::FieldValue> table_value_of(const JsonValue& json) {
  SEGUE_ASSIGN_OR_RETURN(fields, fields_of(json));
  v1::FieldValue field;
  field.mutable_table_value()->mutable_fields()->swap(fields);
  return field;
}

Result<v1::FieldValue> non_finite_of(const JsonValue& json) {
  constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  for (const double number : {kNan, -kNan, kInfinity, -kInfinity}) {
    if (json != non_finite_name(number)) continue;
    v1::FieldValue field;
    field.set_double_value(number);
    return field;
  }
  return invalid_field(R"("$double" must be "NaN", "-NaN", "Infinity" or "-Infinity")");
}

// Decodes an object such as {"$bytes": ...} from its only member. Requires is_type_tag(tag).
Result<v1::FieldValue> tagged_value_of(std::string_view tag, const JsonValue& value) {
  if (tag == "$table") return table_value_of(value);
  if (tag == "$double") return non_finite_of(value);
  v1::FieldValue field;
  if (tag == "$bytes") {
    const auto* text = as_string(value);
    auto bytes = text == nullptr ? std::nullopt : base64_decode(*text);
    if (!bytes) return invalid_field("\"$bytes\" must be base64");
    field.set_bytes_value(std::move(*bytes));
    return field;
  }
  const auto* number = as_integer(value);
  if (number == nullptr) return invalid_field("\"$timestamp_ms\" must be an integer");
  field.set_timestamp_ms(*number);
  return field;
}

Result<v1::FieldValue> array_of(const JsonValue& array) {
  v1::FieldValue field;
  auto* values = field.mutable_array_value()->mutable_values();
  for (const JsonValue& item : array) {
    SEGUE_ASSIGN_OR_RETURN(value, field_of(item));
    *values->Add() = std::move(value);
  }
  return field;
}

Result<v1::FieldValue> object_of(const JsonValue& json) {
  if (json.size() == 1 && is_type_tag(json.begin().key()))
    return tagged_value_of(json.begin().key(), json.front());
  return table_value_of(json);
}

void write_double(JsonWriter& json, double number) {
  if (std::isfinite(number)) {
    json.exact(number);
  } else {
    json.begin_object().field("$double", non_finite_name(number)).end_object();
  }
}

void write_nested_table(JsonWriter& json, const FieldMap& fields) {
  const bool looks_tagged = fields.size() == 1 && is_type_tag(fields.begin()->first);
  if (looks_tagged) json.begin_object().key("$table");
  write_fields(json, fields);
  if (looks_tagged) json.end_object();
}

}  // namespace

void write_field(JsonWriter& json, const v1::FieldValue& value) {
  switch (value.kind_case()) {
    case v1::FieldValue::kBoolValue:
      json.value(value.bool_value());
      return;
    case v1::FieldValue::kIntValue:
      json.value(std::int64_t{value.int_value()});
      return;
    case v1::FieldValue::kDoubleValue:
      write_double(json, value.double_value());
      return;
    case v1::FieldValue::kStringValue:
      json.value(value.string_value());
      return;
    case v1::FieldValue::kBytesValue:
      json.begin_object().field("$bytes", base64_encode(value.bytes_value())).end_object();
      return;
    case v1::FieldValue::kTimestampMs:
      json.begin_object();
      json.field("$timestamp_ms", std::int64_t{value.timestamp_ms()}).end_object();
      return;
    case v1::FieldValue::kTableValue:
      write_nested_table(json, value.table_value().fields());
      return;
    case v1::FieldValue::kArrayValue:
      json.begin_array();
      for (const v1::FieldValue& item : value.array_value().values()) write_field(json, item);
      json.end_array();
      return;
    case v1::FieldValue::KIND_NOT_SET:
      break;
  }
  json.null();
}

void write_fields(JsonWriter& json, const FieldMap& fields) {
  std::vector<FieldMap::const_pointer> sorted;
  for (const auto& field : fields) sorted.push_back(&field);
  std::sort(sorted.begin(), sorted.end(),
            [](const auto* a, const auto* b) { return a->first < b->first; });
  json.begin_object();
  for (const auto* field : sorted) {
    json.key(field->first);
    write_field(json, field->second);
  }
  json.end_object();
}

Result<v1::FieldValue> field_of(const JsonValue& json) {
  if (json.is_array()) return array_of(json);
  if (json.is_object()) return object_of(json);
  if (const auto digits = big_integer_digits(json)) {
    return invalid_field(
        fmt::format("the integer {} does not fit 64 bits (signed); quote it to keep all digits, or "
                    "add a decimal point to store it as a floating-point number",
                    digits->substr(0, 40)));
  }
  v1::FieldValue field;
  if (json.is_boolean()) field.set_bool_value(json.get<bool>());
  if (json.is_number_integer()) field.set_int_value(json.get<std::int64_t>());
  if (json.is_number_float()) field.set_double_value(json.get<double>());
  if (json.is_string()) field.set_string_value(json.get<std::string>());
  return field;
}

Result<FieldMap> fields_of(const JsonValue& json) {
  if (!json.is_object()) {
    return invalid_field("expected an object, got " + describe_type(json));
  }
  FieldMap fields;
  for (const auto& [name, item] : json.items()) {
    Result<v1::FieldValue> value = field_of(item);
    if (!value) return invalid_field(fmt::format("\"{}\": {}", name, value.status().message()));
    fields[name] = std::move(*value);
  }
  return fields;
}

std::string json_of(const FieldMap& fields) {
  JsonWriter json;
  write_fields(json, fields);
  return json.take();
}

std::string json_of(const v1::FieldValue& value) {
  JsonWriter json;
  write_field(json, value);
  return json.take();
}

}  // namespace segue
