#pragma once

// Converts the values of headers between the encodings of AMQP 1.0 and AMQP 0-9-1. Unlike
// FieldValue, both have numbers of several widths.

#include <string>

#include "router/protocols/amqp10/types.h"

namespace segue::router::amqp10 {

/// The longest TTL that AMQP 1.0 can represent.
inline constexpr std::int64_t kMaxTtlMs = UINT32_MAX;

/// Returns true if `key` is text that can name a header in AMQP 0-9-1.
bool is_header_name(const Value& key);
/// Returns true if AMQP 0-9-1 consumers would not get RabbitMQ's type for the result of to_field().
bool needs_amqp091_encoding(const Value& value);
/// Appends a name and a well-formed value as an entry of an AMQP 0-9-1 table.
void append_amqp091_entry(std::string& to, std::string_view name, const Value& value);
/// Reads a valid value of an AMQP 0-9-1 table, and appends it to `to`.
void encode_amqp091_value(Encoder& to, Reader& reader);

/// Appends the value of the annotation x-opt-deaths, for the entries of the header x-death.
void encode_deaths(Encoder& to, const v1::FieldArray& deaths);

}  // namespace segue::router::amqp10
