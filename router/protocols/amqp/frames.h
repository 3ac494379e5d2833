#pragma once

// The framing of AMQP 0-9-1 (section 4.2.3).

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "router/base/ids.h"
#include "router/protocols/amqp/methods.h"
#include "router/wire/buffered_socket.h"

namespace segue::router::amqp {

inline constexpr std::string_view kProtocolHeader{"AMQP\0\0\x09\x01", 8};
/// The bytes of a frame besides its payload.
inline constexpr std::size_t kFrameOverhead = 8;
/// The size of a content header's frame without its properties.
inline constexpr std::size_t kHeaderFrameBytes = kFrameOverhead + 12;

struct Frame {
  enum class Type : std::uint8_t { kMethod = 1, kHeader = 2, kBody = 3, kHeartbeat = 8 };

  Type type;
  ChannelNumber channel;
  std::string_view payload;
};

/// Takes the next frame from `input`, or returns nullopt if it is incomplete. The payload is a view
/// of `input`. Returns FRAME_ERROR for a malformed frame, or one above `frame_max` bytes. A frame
/// on channel 0 may always be large enough for a token.
Result<std::optional<Frame>> read_frame(InputBuffer& input, std::size_t frame_max);

/// Collects a connection's outgoing frames. Not thread-safe.
class FrameWriter : public OutputBuffer {
 public:
  void set_frame_max(std::size_t bytes) { frame_max_ = bytes; }
  std::size_t frame_max() const { return frame_max_; }

  void protocol_header();
  void heartbeat();
  void method(ChannelNumber channel, MethodId id, std::initializer_list<Argument> arguments = {});
  /// Writes channel.close or, on channel 0, connection.close. `cause` is the failed method.
  void close(ChannelNumber channel, const Status& error, MethodId cause);
  /// Writes a content header with the property list `properties`, and the body frames.
  void content(ChannelNumber channel, std::string_view properties, BodyView body);

 private:
  template <typename Write>
  void frame(Frame::Type type, ChannelNumber channel, const Write& write_payload);

  std::size_t frame_max_ = 4096;
};

}  // namespace segue::router::amqp
