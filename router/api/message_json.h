#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "router/api/api_session.h"

namespace segue::router::api {

/// The most bytes that one byte of a text can take in JSON.
inline constexpr std::size_t kLongestEscape = 6;

struct PayloadFormat {
  bool always_base64 = false;  // otherwise only a payload that is not UTF-8 is encoded
  std::uint64_t max_bytes = UINT64_MAX;
};

/// Writes the members that describe a message: its route, properties and payload.
void write_message(JsonWriter& json, const v1::MessageHeader& header, std::string_view body,
                   const PayloadFormat& format);

/// Returns an upper bound on the bytes that write_message() writes.
std::size_t message_json_bytes(const v1::MessageHeader& header, std::string_view body,
                               const PayloadFormat& format);

/// Reads a message, except for its exchange, from the body of a publish request.
/// RabbitMQ ignores unknown properties, and so does this unless `is_strict` is set.
Result<Message> read_message(const JsonValue& body, bool is_strict);

}  // namespace segue::router::api
