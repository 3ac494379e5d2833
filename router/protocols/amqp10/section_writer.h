#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "router/protocols/amqp10/sections.h"

namespace segue::router::amqp10 {

/// Encodes the annotations, properties and application properties of one delivery.
///
/// A part of the publisher's sections is used only while it still converts to the message's current
/// value. So dead-lettering and native clients can edit a message, but cannot forge its user-id.
class SectionWriter {
 public:
  /// `implied` is the conversion of `original`. Both are empty for a message from another protocol.
  /// The arguments must outlive this object.
  SectionWriter(const v1::MessageHeader& header, const Sections& original,
                const v1::Properties& implied);

  /// Returns true if a queue has dead-lettered the message since it was published.
  bool is_dead_letter() const { return deaths_ != nullptr; }
  /// A `delivery_count` above 0 becomes x-delivery-count. With `has_offset`, the section ends in 8
  /// bytes for the value of x-stream-offset.
  void append_annotations(std::string& to, std::uint32_t delivery_count, bool has_offset) const;
  /// MQTT's Response Topic becomes an address of `mqtt_exchange`.
  void append_properties(std::string& to, std::string_view mqtt_exchange) const;
  void append_application_properties(std::string& to) const;

 private:
  bool has_changed(std::string_view header) const;
  /// Calls `encode_key` with the name of each changed header, and with whether it is an array or a
  /// table. If that returns true, appends the header's value.
  template <typename EncodeKey>
  void encode_changed_headers(Encoder& to, const EncodeKey& encode_key) const;

  const v1::MessageHeader& header_;
  const v1::Properties& current_;
  const Sections& original_;
  const v1::Properties& implied_;
  const v1::FieldArray* deaths_ = nullptr;
  std::vector<std::string_view> changed_;  // the added, edited and removed headers, sorted
  std::string table_;  // see rabbitmq::header_table(); empty if nothing has changed
};

}  // namespace segue::router::amqp10
