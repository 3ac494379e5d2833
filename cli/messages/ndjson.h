#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "segue/message.h"

namespace segue::cli {

/// The line format that `consume --ndjson` writes and `publish --ndjson` reads:
///
///     {"payload": "text", "exchange": "", "routing_key": "orders",
///      "properties": {"content_type": "text/plain", "headers": {"n": 1}, "priority": 3,
///                     "expiration_ms": 60000, "timestamp_ms": 1700000000000,
///                     "delay_ms": 5000, "group_id": "customer 7", ...}}
///
/// A body that is not UTF-8 has "payload_encoding": "base64". Deliveries omit the delay and add
/// "queue", "redelivered", "delivery_count" and a stream's "offset", which publishing ignores.

/// Parses one line, taking omitted fields from `defaults`. Returns INVALID_CONFIG for an invalid or
/// unknown member.
Result<client::Message> parse_message(std::string_view line, const client::MessageHeader& defaults);

/// A non-owning view of a delivery, without its properties.
struct DeliveredMessage {
  std::string_view exchange;
  std::string_view routing_key;
  std::string_view body;
  bool redelivered = false;
  std::uint32_t delivery_count = 0;
  std::optional<std::uint64_t> offset = {};  // in a stream
};
/// Formats a delivery from `queue` as a JSON line, including the newline.
std::string message_line(const std::string& queue, const DeliveredMessage& message,
                         const client::Properties& properties);

/// A non-owning view of a message that `segue browse` read without consuming it.
struct BrowsedMessage {
  std::uint64_t position = 0;
  std::string_view exchange;
  std::string_view routing_key;
  /// nullopt omits the body from the output.
  std::optional<std::string_view> body;
  std::uint64_t body_bytes = 0;
  std::optional<std::int64_t> due_ms;  // the Unix time at which a delayed message becomes due
  std::string_view state = {};         // empty omits it and the delivery count
  std::uint64_t delivery_count = 0;
  std::int64_t next_attempt_ms = 0;      // the Unix time at which a retry backoff ends; 0 omits it
  std::string_view failure_reason = {};  // empty omits it
};
/// Formats a message as a JSON line for `segue browse`. `segue publish --ndjson` ignores the fields
/// that the line adds, such as "position" and "state".
std::string browsed_line(const std::string& queue, const BrowsedMessage& message,
                         const client::Properties& properties);
/// Formats the properties that are set as a JSON object.
std::string properties_text(const client::Properties& properties);

}  // namespace segue::cli
