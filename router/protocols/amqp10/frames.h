#pragma once

// The frames of AMQP 1.0 (part 2.3 of the specification).

#include <cstdint>
#include <optional>
#include <string_view>

#include "router/protocols/amqp10/types.h"
#include "router/wire/buffered_socket.h"

namespace segue::router::amqp10 {

inline constexpr std::string_view kSaslProtocolHeader{"AMQP\3\1\0\0", 8};
inline constexpr std::string_view kAmqpProtocolHeader{"AMQP\0\1\0\0", 8};
inline constexpr std::size_t kFrameHeaderBytes = 8;

/// A view of a frame in the input.
struct Frame {
  std::size_t size;
  bool is_sasl;
  std::uint16_t channel;
  /// Well-formed, and null in a heartbeat.
  Value performative;
  std::string_view payload;
};

/// Returns the next frame without consuming it, or nullopt if it is incomplete. Returns FRAME_ERROR
/// or kDecodeError if it is malformed, or larger than `max_bytes`.
Result<std::optional<Frame>> peek_frame(InputBuffer& input, std::size_t max_bytes);

/// Returns the frame for which peek_frame() has just returned nullopt, with the start of its
/// payload. Returns nullopt unless it is a transfer whose performative is complete and well-formed.
std::optional<Frame> incomplete_transfer(const InputBuffer& input);

class FrameWriter : public OutputBuffer {
 public:
  void protocol_header(std::string_view header) {
    if (!muted()) buffer_ += header;
  }
  void heartbeat() {
    if (!muted()) set_size(begin_frame(false, 0), /*payload_bytes=*/0);
  }
  /// Writes a frame. `write_fields` takes an Encoder, and appends the performative's fields.
  template <typename WriteFields>
  void frame(std::uint16_t channel, Descriptor performative, const WriteFields& write_fields,
             std::initializer_list<BodyView> payload = {}) {
    if (muted()) return;
    const std::size_t start = begin_frame(performative >= Descriptor::kSaslMechanisms, channel);
    Encoder fields(buffer_);
    fields.described(performative).list([&] { write_fields(fields); });
    std::size_t payload_bytes = 0;
    for (const BodyView& part : payload) payload_bytes += part.size();
    set_size(start, payload_bytes);
    for (const BodyView& part : payload) append_body(part);
  }

 private:
  /// Returns the frame's position in the buffer.
  std::size_t begin_frame(bool is_sasl, std::uint16_t channel);
  /// Completes the header of the frame at `start`, of which only the payload is still missing.
  void set_size(std::size_t start, std::size_t payload_bytes) {
    store_number(&buffer_[start], buffer_.size() - start + payload_bytes, 4);
  }
};

}  // namespace segue::router::amqp10
