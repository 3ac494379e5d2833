#pragma once

// Converts between AMQP's field tables and FieldValue. The type tags are RabbitMQ's, which differ
// from the specification: https://www.rabbitmq.com/amqp-0-9-1-errata#section_3

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "router/rabbitmq/strings.h"
#include "segue/v1/types.pb.h"

namespace segue::router::rabbitmq {

using Fields = google::protobuf::Map<std::string, v1::FieldValue>;

/// Reads a type tag and its value. The conversion loses the width of numbers, turns a decimal into
/// a double, and turns a string that is not UTF-8 into bytes.
///
/// Returns FRAME_ERROR for malformed input. Returns PRECONDITION_FAILED if a field name is not
/// UTF-8, or if tables and arrays are nested too deeply.
Status read_value(Reader& reader, v1::FieldValue& value);
/// Passes over a value without checking the content of a table or an array.
void skip_value(Reader& reader);
/// Reads the content of a table, without its length. The first of several equal names wins. Fails
/// as read_value() does.
Status read_table(std::string_view content, Fields& fields);

/// Appends a type tag and the value, using the widest type of its kind.
void append_value(std::string& to, const v1::FieldValue& value);
/// Returns the fields in name order, without those whose name does not fit a short string.
std::vector<Fields::const_pointer> sorted_fields(const Fields& fields);
/// Returns the content of a table, without its length.
std::string table_content(const Fields& fields);

/// Converts AMQP's seconds to milliseconds. Returns 0 if the result would overflow.
std::int64_t to_milliseconds(std::uint64_t seconds);
std::uint64_t to_seconds(std::int64_t milliseconds);

}  // namespace segue::router::rabbitmq
