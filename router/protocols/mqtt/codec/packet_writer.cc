#include "router/protocols/mqtt/codec/packet_writer.h"

#include <algorithm>

#include "router/wire/big_endian.h"

namespace segue::router::mqtt {

namespace {

/// Returns the size of `length` bytes together with the variable byte integer that precedes them.
std::size_t with_length(std::size_t length) {
  return length + (length < 1 << 7 ? 1 : length < 1 << 14 ? 2 : length < 1 << 21 ? 3 : 4);
}

/// Returns the return code of MQTT 3.1.1, or 0 if there is none.
char return_code_of(Reason reason) {
  switch (reason) {
    case Reason::kUnsupportedVersion:
      return 1;
    case Reason::kInvalidClientId:
      return 2;
    case Reason::kBadCredentials:
      return 4;
    case Reason::kNotAuthorized:
      return 5;
    default:
      return 0;
  }
}

}  // namespace

void PacketWriter::configure(const Connect& connect) {
  version_ = connect.version;
  const PropertyList& properties = connect.properties;
  wants_problem_information_ = properties.number_or(PropertyId::kRequestProblemInformation, 1) != 0;
  const std::uint32_t max_bytes = properties.number_or(PropertyId::kMaximumPacketSize, 0);
  constexpr std::size_t kLargestPacket = (1 << 28) + 4;
  max_packet_bytes_ = std::min<std::size_t>(max_bytes == 0 ? SIZE_MAX : max_bytes, kLargestPacket);
}

void PacketWriter::write_header(Type type, unsigned flags, std::size_t remaining_length) {
  buffer_.push_back(static_cast<char>(static_cast<unsigned>(type) << 4 | flags));
  append_variable_integer(buffer_, remaining_length);
}

void PacketWriter::write(Type type, std::string_view fields, std::string_view text,
                         std::string_view payload) {
  if (muted()) return;
  std::string body(fields);
  const bool ends_connection = type == Type::kConnAck || type == Type::kDisconnect;
  std::string properties;
  if (!text.empty() && is_valid_string(text) && (ends_connection || wants_problem_information_))
    append_property(properties, PropertyId::kReasonString, text);
  const std::size_t length = fields.size() + with_length(properties.size()) + payload.size();
  if (1 + with_length(length) > max_packet_bytes_) properties.clear();
  // Only CONNACK, SUBACK and UNSUBACK must include a property list even if it is empty.
  const bool needs_list = type == Type::kConnAck || !payload.empty() || !properties.empty();
  if (version_ == Version::k5 && needs_list) {
    append_variable_integer(body, properties.size());
    body += properties;
  }
  body += payload;
  write_header(type, type == Type::kPubRel ? 2 : 0, body.size());
  buffer_ += body;
}

void PacketWriter::accept(bool session_present, std::string_view properties) {
  if (muted()) return;
  std::string body{static_cast<char>(session_present && version_ != Version::k31), 0};
  if (version_ == Version::k5) {
    append_variable_integer(body, properties.size());
    body += properties;
  }
  write_header(Type::kConnAck, 0, body.size());
  buffer_ += body;
}

void PacketWriter::refuse(const Outcome& error) {
  const Reason reason = error.reason;
  const char code = version_ == Version::k5 ? static_cast<char>(reason) : return_code_of(reason);
  if (code != 0) write(Type::kConnAck, std::string{0, code}, error.text, {});
}

void PacketWriter::disconnect(const Outcome& error) {
  if (version_ != Version::k5) return;
  write(Type::kDisconnect, std::string(1, static_cast<char>(error.reason)), error.text, {});
}

std::size_t PacketWriter::remaining_length(const Delivery& delivery) const {
  return 2 + delivery.topic.size() + (delivery.qos > 0 ? 2 : 0) +
         (version_ == Version::k5 ? with_length(delivery.properties.size()) : 0) +
         delivery.payload.size();
}

bool PacketWriter::fits(const Delivery& delivery) const {
  return 1 + with_length(remaining_length(delivery)) <= max_packet_bytes_;
}

void PacketWriter::publish(const Delivery& delivery) {
  if (muted()) return;
  const unsigned flags =
      (delivery.duplicate ? 8u : 0u) | delivery.qos * 2u | (delivery.retain ? 1u : 0u);
  write_header(Type::kPublish, flags, remaining_length(delivery));
  append_number(buffer_, delivery.topic.size(), 2);
  buffer_ += delivery.topic;
  if (delivery.qos > 0) append_number(buffer_, delivery.packet_id, 2);
  if (version_ == Version::k5) {
    append_variable_integer(buffer_, delivery.properties.size());
    buffer_ += delivery.properties;
  }
  append_body(delivery.payload);
}

void PacketWriter::ack(Type type, std::uint16_t packet_id, const Outcome& outcome) {
  std::string fields;
  append_number(fields, packet_id, 2);
  if (version_ == Version::k5 && outcome.reason != Reason::kSuccess)
    fields.push_back(static_cast<char>(outcome.reason));
  write(type, fields, outcome.text, {});
}

void PacketWriter::ack_filters(Type type, std::uint16_t packet_id, std::string reasons,
                               std::string_view text) {
  for (char& code : reasons) {
    const auto reason = static_cast<Reason>(code);
    const bool is_undefined =
        is_temporary(reason) || (type == Type::kUnsubAck && reason == Reason::kQuotaExceeded);
    if (version_ == Version::k5 ? is_undefined : is_error(reason))
      code = static_cast<char>(Reason::kUnspecifiedError);
  }
  if (version_ != Version::k5 && type == Type::kUnsubAck) reasons.clear();
  std::string fields;
  append_number(fields, packet_id, 2);
  write(type, fields, text, reasons);
}

void PacketWriter::ping_response() {
  write(Type::kPingResp, {}, {}, {});
}

}  // namespace segue::router::mqtt
