#pragma once

// Converts between AMQP 1.0 messages and v1::MessageHeader, by RabbitMQ's rules.
//
// Properties.amqp10_encoding keeps the publisher's annotations, properties and application
// properties. For a body of data sections, their outline and the footer follow. Any other body is
// stored in its encoding, together with the footer, and has the type "amqp-1.0".

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "router/core/session_core.h"
#include "router/protocols/amqp10/sections.h"
#include "router/rabbitmq/addresses.h"

namespace segue::router::amqp10 {

/// Returns the exchange, the routing key and the properties of a message of which only the `start`
/// has arrived. Returns nullopt if the start is malformed, or lacks an address that it needs.
std::optional<v1::MessageHeader> routing_header(const rabbitmq::Address* target,
                                                std::string_view start);

/// Converts and checks a published message. All connections share one instance. Not thread-safe.
class PublishConverter {
 public:
  struct Converted {
    std::string_view header;  // a serialized MessageHeader
    std::string_view body;    // points into the message, unless that has several data sections
    bool durable;
    /// The size of the sections that had to be checked or converted.
    std::size_t work_bytes;
  };

  explicit PublishConverter(const SessionCore& core) : core_(core) {}

  /// Converts the payload of a delivery. Without a `target`, the message's `to` is its address. The
  /// result is valid until the next call.
  ///
  /// Returns kDecodeError for a malformed message, PRECONDITION_FAILED for a missing or invalid
  /// `to`, and the translated error of SessionCore::check_publish().
  Result<Converted> convert(const Session& session, const rabbitmq::Address* target,
                            std::string_view message, RoutingBudget& turn);
  /// Must be called before converting for another session, and after the catalog has changed.
  void forget() { reusable_ = false; }

 private:
  /// Fills `header_`. Requires that `encoding_` belongs to `sections`.
  Status read_header(const rabbitmq::Address* target, const Sections& sections);
  Status check_header(const Session& session, RoutingBudget& turn) const;

  const SessionCore& core_;
  std::string encoding_;     // the current message's amqp10_encoding
  std::string joined_body_;  // see append_outline()
  // The previous result, and the input that `header_` does not hold.
  v1::MessageHeader header_;
  std::string serialized_;
  std::string header_section_;
  bool had_target_ = false;
  bool reusable_ = false;
};

/// Converts the messages for consumers. All connections share one instance. Not thread-safe.
class DeliveryConverter {
 public:
  /// How often the message was delivered before, and its offset in a stream. See DeliveredBatch.
  struct History {
    bool redelivered;
    std::uint32_t delivery_count;
    std::uint32_t retry_count;
    std::optional<std::uint64_t> offset;

    bool operator==(const History&) const = default;
  };
  /// The payload of the delivery is `prefix`, `body` and `suffix`.
  struct Converted {
    std::string_view prefix;
    std::string_view body;  // the end of the stored body, which is usually all of it
    std::string_view suffix;
    /// See PublishConverter::Converted.
    std::size_t work_bytes;
  };

  /// `mqtt_exchange` is the exchange to which MQTT clients publish.
  explicit DeliveryConverter(std::string_view mqtt_exchange) : mqtt_exchange_(mqtt_exchange) {}

  /// Converts a serialized MessageHeader. The result is valid until the next call.
  ///
  /// `catalog` and `vhost` are for the delivery-count; see reported_delivery_count().
  Converted convert(std::string_view header, std::string_view body, const History& history,
                    const CatalogState& catalog, std::string_view vhost);

 private:
  /// Replaces the previous result, from `serialized_` and `history_`.
  void convert_header(const CatalogState& catalog, std::string_view vhost);

  std::string mqtt_exchange_;
  std::string serialized_;
  History history_{};  // with an offset of 0, if any
  v1::MessageHeader header_;
  Sections original_;          // views of the amqp10_encoding in `header_`, if that is valid
  v1::Properties implied_;     // the conversion of `original_`
  bool uses_catalog_ = false;  // so the result cannot be reused
  std::string prefix_;
  std::size_t offset_at_ = 0;  // the position of the offset's 8 bytes in `prefix_`
  std::size_t body_at_ = 0;    // where the body's sections start in `prefix_`
};

}  // namespace segue::router::amqp10
