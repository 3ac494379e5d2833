#pragma once

// Converts between AMQP 1.0 messages and v1::MessageHeader, by RabbitMQ's rules.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "router/amqp10/addresses.h"
#include "router/core/session_core.h"

namespace segue::router::amqp10 {

/// Converts and checks a published message. All connections share one instance. Not thread-safe.
class PublishConverter {
 public:
  struct Converted {
    std::string_view header;  // a serialized MessageHeader
    std::string_view body;    // points into the message
    bool durable;
    /// The size of the sections that had to be converted, or 0 if the previous result was reused.
    std::size_t work_bytes;
  };

  explicit PublishConverter(const SessionCore& core) : core_(core) {}

  /// Converts the payload of a delivery. Without a `target`, the message's `to` is its address. The
  /// result is valid until the next call.
  ///
  /// Returns kDecodeError for a malformed message, PRECONDITION_FAILED for a missing or invalid
  /// `to`, and the translated error of SessionCore::check_publish().
  Result<Converted> convert(const Session& session, const Address* target,
                            std::string_view message);
  /// Must be called before converting for another session, and after the catalog has changed.
  void forget() { reusable_ = false; }

 private:
  const SessionCore& core_;
  bool reusable_ = false;
};

/// Converts the messages for consumers. All connections share one instance. Not thread-safe.
class DeliveryConverter {
 public:
  /// How often the message was delivered before, and its offset in a stream. See DeliveredBatch.
  struct History {
    bool redelivered;
    std::uint32_t delivery_count;
    std::optional<std::uint64_t> offset;
  };
  /// The payload of the delivery is `prefix`, the body and `suffix`.
  struct Converted {
    std::string_view prefix;
    std::string_view suffix;
    /// See PublishConverter::Converted.
    std::size_t work_bytes;
  };

  /// Converts a serialized MessageHeader. The result is valid until the next call.
  Converted convert(std::string_view header, std::string_view body, const History& history);
};

}  // namespace segue::router::amqp10
