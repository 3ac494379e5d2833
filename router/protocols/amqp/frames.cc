#include "router/protocols/amqp/frames.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/crypto/password.h"
#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::amqp {

namespace {

constexpr char kFrameEnd = '\xCE';
// Has room for the largest token and a client's properties.
constexpr std::size_t kMaxLoginFrameBytes = kMaxTokenBytes + 8192;

void append_frame_start(std::string& to, Frame::Type type, ChannelNumber channel) {
  append_number(to, static_cast<std::uint64_t>(type) << 16 | channel, 3);
}

}  // namespace

Result<std::optional<Frame>> read_frame(InputBuffer& input, std::size_t frame_max) {
  Reader reader(input.unread());
  const auto type = static_cast<Frame::Type>(reader.number(1));
  const auto channel = static_cast<ChannelNumber>(reader.number(2));
  const std::uint64_t size = reader.number(4);
  // A method cannot be split, and some clients negotiate a frame_max that is below a token's size.
  if (channel == 0) frame_max = std::max(frame_max, kMaxLoginFrameBytes);
  // Some clients let the payload alone reach frame_max, and RabbitMQ accepts that.
  if (size > frame_max) {
    return Status(Code::kFrameError, fmt::format("a frame has {} bytes, but frame_max is {}",
                                                 size + kFrameOverhead, frame_max));
  }
  const std::optional<std::string_view> bytes = input.peek(size + kFrameOverhead);
  if (!bytes) return std::optional<Frame>();
  if (bytes->back() != kFrameEnd)
    return Status(Code::kFrameError, "a frame has an invalid end marker");
  if (type != Frame::Type::kMethod && type != Frame::Type::kHeader && type != Frame::Type::kBody &&
      type != Frame::Type::kHeartbeat) {
    return Status(Code::kFrameError, fmt::format("unknown frame type {}", static_cast<int>(type)));
  }
  input.consume(bytes->size());
  return std::optional(Frame{type, channel, {bytes->data() + kFrameOverhead - 1, size}});
}

template <typename Write>
void FrameWriter::frame(Frame::Type type, ChannelNumber channel, const Write& write_payload) {
  if (muted()) return;
  append_frame_start(buffer_, type, channel);
  rabbitmq::append_with_length(buffer_, write_payload);
  buffer_.push_back(kFrameEnd);
}

void FrameWriter::protocol_header() {
  buffer_ += kProtocolHeader;
}

void FrameWriter::heartbeat() {
  frame(Frame::Type::kHeartbeat, 0, [] {});
}

void FrameWriter::method(ChannelNumber channel, MethodId id,
                         std::initializer_list<Argument> arguments) {
  frame(Frame::Type::kMethod, channel, [&] { append_method(buffer_, id, arguments); });
}

void FrameWriter::close(ChannelNumber channel, const Status& error, MethodId cause) {
  method(channel, channel == 0 ? MethodId::kConnectionClose : MethodId::kChannelClose,
         {static_cast<int>(reply_code(error.code())), reply_text(error), class_of(cause),
          index_of(cause)});
}

void FrameWriter::content(ChannelNumber channel, std::string_view properties, BodyView body) {
  frame(Frame::Type::kHeader, channel, [&] {
    append_number(buffer_, kBasicClass << 16, 4);  // the class, and a weight of 0
    append_number(buffer_, body.size(), 8);
    buffer_ += properties;
  });
  while (!body.empty() && !muted()) {
    const BodyView part = body.take_prefix(frame_max_ - kFrameOverhead);
    append_frame_start(buffer_, Frame::Type::kBody, channel);
    append_number(buffer_, part.size(), 4);
    append_body(part);
    buffer_.push_back(kFrameEnd);
  }
}

}  // namespace segue::router::amqp
