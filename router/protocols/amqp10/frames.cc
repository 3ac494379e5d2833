#include "router/protocols/amqp10/frames.h"

#include <fmt/format.h>

#include "router/protocols/amqp10/errors.h"

namespace segue::router::amqp10 {

namespace {

/// Returns true if the start of a frame shows that further frames will continue its message.
bool announces_more(std::string_view start, std::size_t body_offset) {
  Reader body(start.substr(std::min(body_offset, start.size())));
  const Value performative = Value::read(body);
  return performative.descriptor() == Descriptor::kTransfer && Composite(performative).flag(5);
}

}  // namespace

Result<std::optional<Frame>> peek_frame(InputBuffer& input, std::size_t max_bytes) {
  const std::optional<std::string_view> header = input.peek(kFrameHeaderBytes);
  if (!header) return std::optional<Frame>();
  Reader fields(*header);
  const std::size_t size = fields.number(4);
  const std::size_t body_offset = 4 * fields.number(1);
  const std::uint64_t type = fields.number(1);
  const auto channel = static_cast<std::uint16_t>(fields.number(2));
  if (size > max_bytes) {
    return Status(
        Code::kFrameError,
        fmt::format("frame size ({} bytes) > maximum frame size ({} bytes)", size, max_bytes));
  }
  if (body_offset < kFrameHeaderBytes || body_offset > size || type > 1)
    return Status(Code::kFrameError, "a frame's header is malformed");
  const std::optional<std::string_view> bytes = input.peek(size);
  if (!bytes) {
    if (announces_more(input.unread(), body_offset)) input.set_open_ended();
    return std::optional<Frame>();
  }
  if (body_offset == size) return std::optional(Frame{size, type == 1, channel, {}, {}});
  Reader body(bytes->substr(body_offset));
  const Value performative = Value::read(body);
  if (performative.type() != Value::Type::kList || !performative.is_well_formed())
    return Status(kDecodeError, "a frame's performative is malformed, or nested too deeply");
  return std::optional(Frame{size, type == 1, channel, performative, body.rest()});
}

std::optional<Frame> incomplete_transfer(const InputBuffer& input) {
  Reader reader(input.unread());
  const std::size_t size = reader.number(4);
  const std::size_t body_offset = 4 * reader.number(1);
  const bool is_sasl = reader.number(1) == 1;
  const auto channel = static_cast<std::uint16_t>(reader.number(2));
  if (!reader.ok()) return std::nullopt;
  reader.bytes(body_offset - kFrameHeaderBytes);
  const Value performative = Value::read(reader);
  if (performative.descriptor() != Descriptor::kTransfer ||
      performative.type() != Value::Type::kList || !performative.is_well_formed())
    return std::nullopt;
  return Frame{size, is_sasl, channel, performative, reader.rest()};
}

std::size_t FrameWriter::begin_frame(bool is_sasl, std::uint16_t channel) {
  char header[kFrameHeaderBytes] = {0, 0, 0, 0, kFrameHeaderBytes / 4, is_sasl};
  store_number(header + 6, channel, 2);
  buffer_.append(header, sizeof header);
  return buffer_.size() - sizeof header;
}

}  // namespace segue::router::amqp10
