#include "router/rabbitmq/fields.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cmath>

#include "common/base/utf8.h"
#include "router/base/errors.h"

namespace segue::router::rabbitmq {

namespace {

// Each table takes three of the 64 Protobuf levels that a message header may have.
constexpr int kMaxNesting = 20;

Status read_nested_value(Reader& reader, v1::FieldValue& value, int depth);

Status malformed_table() {
  return Status(Code::kFrameError, "a field table is malformed");
}

Status read_nested_table(std::string_view content, Fields& fields, int depth) {
  Reader reader(content);
  while (!reader.at_end()) {
    const std::string_view name = reader.short_string();
    v1::FieldValue value;
    SEGUE_RETURN_IF_ERROR(read_nested_value(reader, value, depth));
    if (!is_utf8(name)) {
      return Status(Code::kPreconditionFailed,
                    fmt::format("the field name {} is not UTF-8", in_quotes(name)));
    }
    const std::size_t count = fields.size();
    v1::FieldValue& field = fields[std::string(name)];
    if (fields.size() > count) field = std::move(value);
  }
  return {};
}

Status read_container(char type, std::string_view content, v1::FieldValue& value, int depth) {
  if (depth > kMaxNesting) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("tables and arrays are nested more than {} levels deep", kMaxNesting));
  }
  if (type == 'F') {
    return read_nested_table(content, *value.mutable_table_value()->mutable_fields(), depth);
  }
  v1::FieldArray& array = *value.mutable_array_value();
  for (Reader reader(content); !reader.at_end();) {
    SEGUE_RETURN_IF_ERROR(read_nested_value(reader, *array.add_values(), depth));
  }
  return {};
}

template <typename Integer>
void read_integer(Reader& reader, v1::FieldValue& value) {
  value.set_int_value(static_cast<Integer>(reader.number(sizeof(Integer))));
}

void read_scalar(char type, Reader& reader, v1::FieldValue& value) {
  switch (type) {
    case 't':
      return value.set_bool_value(reader.number(1) != 0);
    case 'b':
      return read_integer<std::int8_t>(reader, value);
    case 'B':
      return read_integer<std::uint8_t>(reader, value);
    case 's':
      return read_integer<std::int16_t>(reader, value);
    case 'u':
      return read_integer<std::uint16_t>(reader, value);
    case 'I':
      return read_integer<std::int32_t>(reader, value);
    case 'i':
      return read_integer<std::uint32_t>(reader, value);
    case 'l':
    case 'L':
      return read_integer<std::int64_t>(reader, value);
    case 'f':
      return value.set_double_value(
          std::bit_cast<float>(static_cast<std::uint32_t>(reader.number(4))));
    case 'd':
      return value.set_double_value(std::bit_cast<double>(reader.number(8)));
    case 'D': {
      const double divisor = std::pow(10.0, static_cast<double>(reader.number(1)));
      return value.set_double_value(static_cast<std::int32_t>(reader.number(4)) / divisor);
    }
    case 'S':
    case 'x': {
      std::string bytes(reader.long_string());
      if (type == 'S' && is_utf8(bytes)) return value.set_string_value(std::move(bytes));
      return value.set_bytes_value(std::move(bytes));
    }
    case 'T':
      return value.set_timestamp_ms(to_milliseconds(reader.number(8)));
    case 'V':
      return value.clear_kind();
    default:
      return reader.fail();
  }
}

Status read_nested_value(Reader& reader, v1::FieldValue& value, int depth) {
  const auto type = static_cast<char>(reader.number(1));
  if (type == 'F' || type == 'A') {
    SEGUE_RETURN_IF_ERROR(read_container(type, reader.long_string(), value, depth + 1));
  } else {
    read_scalar(type, reader, value);
  }
  return reader.ok() ? Status() : malformed_table();
}

}  // namespace

Status read_value(Reader& reader, v1::FieldValue& value) {
  return read_nested_value(reader, value, 0);
}

void skip_value(Reader& reader) {
  const auto type = static_cast<char>(reader.number(1));
  if (type == 'F' || type == 'A') {
    reader.long_string();
  } else {
    v1::FieldValue ignored;
    read_scalar(type, reader, ignored);
  }
}

Status read_table(std::string_view content, Fields& fields) {
  return read_nested_table(content, fields, 0);
}

void append_value(std::string& to, const v1::FieldValue& value) {
  switch (value.kind_case()) {
    case v1::FieldValue::kBoolValue:
      return append_number(to += 't', value.bool_value(), 1);
    case v1::FieldValue::kIntValue:
      return append_number(to += 'l', static_cast<std::uint64_t>(value.int_value()), 8);
    case v1::FieldValue::kDoubleValue:
      return append_number(to += 'd', std::bit_cast<std::uint64_t>(value.double_value()), 8);
    case v1::FieldValue::kStringValue:
      return append_long_string(to += 'S', value.string_value());
    case v1::FieldValue::kBytesValue:
      return append_long_string(to += 'x', value.bytes_value());
    case v1::FieldValue::kTimestampMs:
      return append_number(to += 'T', to_seconds(value.timestamp_ms()), 8);
    case v1::FieldValue::kTableValue:
      return append_long_string(to += 'F', table_content(value.table_value().fields()));
    case v1::FieldValue::kArrayValue:
      return append_with_length(to += 'A', [&] {
        for (const v1::FieldValue& element : value.array_value().values())
          append_value(to, element);
      });
    case v1::FieldValue::KIND_NOT_SET:
      to += 'V';
  }
}

std::vector<Fields::const_pointer> sorted_fields(const Fields& fields) {
  std::vector<Fields::const_pointer> sorted;
  sorted.reserve(fields.size());
  for (const auto& field : fields) {
    if (field.first.size() <= kMaxShortString) sorted.push_back(&field);
  }
  std::ranges::sort(sorted, [](auto a, auto b) { return a->first < b->first; });
  return sorted;
}

std::string table_content(const Fields& fields) {
  std::string content;
  for (const auto* field : sorted_fields(fields)) {
    append_short_string(content, field->first);
    append_value(content, field->second);
  }
  return content;
}

std::int64_t to_milliseconds(std::uint64_t seconds) {
  return seconds <= INT64_MAX / 1000 ? static_cast<std::int64_t>(seconds) * 1000 : 0;
}

std::uint64_t to_seconds(std::int64_t milliseconds) {
  return static_cast<std::uint64_t>(std::max<std::int64_t>(milliseconds, 0) / 1000);
}

}  // namespace segue::router::rabbitmq
