#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "router/protocols/mqtt/codec/packets.h"

namespace segue::router::mqtt {

/// Encodes the packets for one client. Translates reason codes that its version or the packet does
/// not have, and leaves out properties for MQTT 3.1.1. Not thread-safe.
class PacketWriter : public OutputBuffer {
 public:
  struct Delivery {
    std::string_view topic;
    std::uint8_t qos;
    bool retain;
    bool duplicate;
    std::uint16_t packet_id;
    std::string_view properties;
    BodyView payload;
  };

  /// Adopts the client's version and limits, even from a packet that has not been parsed
  /// completely.
  void configure(const Connect& connect);
  Version version() const { return version_; }
  /// Returns true unless the packet would exceed the client's Maximum Packet Size.
  bool fits(const Delivery& delivery) const;

  void accept(bool session_present, std::string_view properties);
  /// Writes a CONNACK with an error, unless MQTT 3.1.1 requires closing without one.
  void refuse(const Outcome& error);
  /// Writes nothing for MQTT 3.1.1.
  void disconnect(const Outcome& error);
  /// Requires fits().
  void publish(const Delivery& delivery);
  /// Writes a PUBACK, PUBREC, PUBREL or PUBCOMP.
  void ack(Type type, std::uint16_t packet_id, const Outcome& outcome = {});
  /// Writes a SUBACK or UNSUBACK. `reasons` has one byte for each filter.
  void ack_filters(Type type, std::uint16_t packet_id, std::string reasons, std::string_view text);
  void ping_response();
  /// Drops the output that has not been passed to the socket yet, and ends a pause of the output.
  void discard() {
    discard_unflushed();
    set_paused(false);
  }

 private:
  /// Writes a packet whose only property is a Reason String, which is left out if it does not fit.
  void write(Type type, std::string_view fields, std::string_view text, std::string_view payload);
  void write_header(Type type, unsigned flags, std::size_t remaining_length);
  std::size_t remaining_length(const Delivery& delivery) const;

  Version version_ = Version::k311;
  bool wants_problem_information_ = true;
  std::size_t max_packet_bytes_ = SIZE_MAX;
};

}  // namespace segue::router::mqtt
