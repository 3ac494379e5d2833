#include "common/tcp_server/websocket.h"

#include <algorithm>
#include <cstring>
#include <span>
#include <utility>

#include "common/base/utf8.h"

namespace segue::tcp {
namespace {

// The first byte of a frame.
constexpr unsigned kFinalBit = 0x80, kReservedBits = 0x70, kControlBit = 0x08, kOpcodeBits = 0x0f;
enum Opcode : unsigned { kContinuation, kText, kBinary, kClose = 8, kPing, kPong };
// The second byte. The two highest lengths announce a longer field.
constexpr unsigned kMaskBit = 0x80, kLengthBits = 0x7f, kLength16 = 126, kLength64 = 127;
constexpr std::size_t kMaskBytes = 4;

constexpr std::uint16_t kNormalClosure = 1000, kProtocolError = 1002, kUnsupportedData = 1003;

unsigned byte_at(std::string_view bytes, std::size_t index) {
  return static_cast<unsigned char>(bytes[index]);
}

std::size_t length_field_bytes(std::size_t length) {
  return length == kLength64 ? 8 : length == kLength16 ? 2 : 0;
}

bool is_complete_header(std::string_view header) {
  if (header.size() < 2) return false;
  const unsigned second = byte_at(header, 1);
  return header.size() ==
         2 + length_field_bytes(second & kLengthBits) + (second & kMaskBit ? kMaskBytes : 0);
}

std::string frame_header(Opcode opcode, std::size_t data_bytes) {
  const std::size_t length =
      data_bytes > UINT16_MAX ? kLength64 : std::min<std::size_t>(data_bytes, kLength16);
  std::string header = {static_cast<char>(kFinalBit | opcode), static_cast<char>(length)};
  for (std::size_t i = length_field_bytes(length); i-- > 0;)
    header += static_cast<char>(data_bytes >> 8 * i);
  return header;
}

std::string make_frame(Opcode opcode, std::string_view data) {
  return frame_header(opcode, data.size()).append(data);
}

void append_frame(OutputQueue& to, Opcode opcode, OutputQueue data) {
  if (data.empty()) return;
  to.add(frame_header(opcode, data.size()));
  to.add(std::move(data));
}

/// Ends a frame after each NUL and line feed in the text, which is how a STOMP frame ends. Many
/// clients expect one STOMP frame in each message, and some limit the size of a message.
void append_text_frames(OutputQueue& to, OutputQueue output) {
  static constexpr std::string_view kEnd("\0\n", 2);
  OutputQueue message;
  // A browser closes the connection if a text frame is not UTF-8.
  Opcode opcode = kText;
  for (auto& [text, body] : output.take_parts()) {
    for (std::string_view rest = text; !rest.empty();) {
      const std::size_t end = std::min(rest.find(kEnd), rest.size());
      const std::string_view piece = rest.substr(0, end + kEnd.size());
      rest.remove_prefix(piece.size());
      if (!is_utf8(piece)) opcode = kBinary;
      message.add(std::string(piece));
      if (piece.ends_with(kEnd))
        append_frame(to, std::exchange(opcode, kText), std::exchange(message, {}));
    }
    if (!is_utf8(body.view())) opcode = kBinary;
    message.add(std::move(body));
  }
  append_frame(to, opcode, std::move(message));
}

/// Unmasks `data`, and rotates `mask` so that it applies to the bytes that follow.
void unmask(std::span<char> data, std::span<char, kMaskBytes> mask) {
  std::uint32_t key = 0;
  std::memcpy(&key, mask.data(), kMaskBytes);
  std::size_t i = 0;
  for (std::uint32_t word = 0; i + kMaskBytes <= data.size(); i += kMaskBytes) {
    std::memcpy(&word, &data[i], kMaskBytes);
    word ^= key;
    std::memcpy(&data[i], &word, kMaskBytes);
  }
  for (; i < data.size(); ++i) data[i] ^= mask[i % kMaskBytes];
  std::rotate(mask.begin(), mask.begin() + i % kMaskBytes, mask.end());
}

}  // namespace

void WebSocket::on_event(SocketEvent& event) {
  using Event = SocketEvent::Type;
  if (event.type == Event::kWritten) {
    if (state_ != State::kOpen) return;
    event.bytes = count_written(event.bytes);
    event.bytes += flush();
    if (event.bytes == 0) return;
  } else if (event.type == Event::kData) {
    std::string payload;
    std::string_view input = event.data();
    if (state_ == State::kUpgrading) read_upgrade(input);
    while (state_ == State::kOpen && !input.empty()) read_frame(input, payload);
    overhead_ += event.data().size() - payload.size();
    flush();  // only a pong can be written here, because waiting payload has a kWritten ahead
    read_until(allowed_);
    if (!failure_.empty()) {
      SocketEvent failed{Event::kBadWebSocket, event.id, std::exchange(failure_, {})};
      handler_(failed);
    }
    if (payload.empty()) return;
    event.text = std::move(payload);
    event.borrowed = {};
  }
  handler_(event);
}

void WebSocket::read_until(std::uint64_t offset) {
  allowed_ = offset;
  // The input that this allows may all be payload. If less of it is, on_event() allows more.
  if (state_ != State::kClosed) inner_.read_until(std::max(offset, offset + overhead_));
}

void WebSocket::read_upgrade(std::string_view& input) {
  static constexpr std::string_view kEnd = "\r\n\r\n";
  // A client of another protocol gets its error at once.
  const auto can_continue = [this] {
    return !partial_.ends_with(kEnd) && partial_.size() <= kMaxUpgradeBytes &&
           std::string_view("GET ").starts_with(std::string_view(partial_).substr(0, 4));
  };
  for (; can_continue(); input.remove_prefix(1)) {
    if (input.empty()) return;
    partial_ += input.front();
  }
  UpgradeAnswer answer = answer_upgrade(std::exchange(partial_, {}), *options_);
  unwritten_ = answer.response.size();
  count_written(inner_.write(std::move(answer.response)));
  is_foreign_page_ = answer.is_foreign_page;
  failure_ = std::move(answer.refusal);
  if (!failure_.empty()) return close(true);
  state_ = State::kOpen;
}

void WebSocket::read_frame(std::string_view& input, std::string& payload) {
  if (remaining_ == 0) {
    header_ += input.front();
    input.remove_prefix(1);
    if (!is_complete_header(header_) || !begin_frame()) return;
  }
  const unsigned opcode = byte_at(header_, 0) & kOpcodeBits;
  std::string& target = opcode & kControlBit ? partial_ : payload;
  const std::string_view data = input.substr(0, remaining_);
  target += data;
  unmask(std::span(target).last(data.size()), std::span(header_).last<kMaskBytes>());
  input.remove_prefix(data.size());
  remaining_ -= data.size();
  if (remaining_ > 0) return;
  header_.clear();
  const std::string control = std::exchange(partial_, {});
  if (opcode == kPing) pong_ = make_frame(kPong, control);
  if (opcode == kClose) close_with(control.size() == 1 ? kProtocolError : kNormalClosure);
}

bool WebSocket::begin_frame() {
  const unsigned first = byte_at(header_, 0);
  const unsigned opcode = first & kOpcodeBits;
  const unsigned length = byte_at(header_, 1) & kLengthBits;
  remaining_ = length < kLength16 ? length : 0;
  for (std::size_t i = 0; i < length_field_bytes(length); ++i)
    remaining_ = remaining_ << 8 | byte_at(header_, 2 + i);
  if (!(byte_at(header_, 1) & kMaskBit)) {
    close_with(kProtocolError, "a client must mask its frames");
  } else if (first & kReservedBits || (opcode & ~kControlBit) > kBinary || remaining_ > INT64_MAX) {
    close_with(kProtocolError, "a frame has a reserved bit or an unknown opcode");
  } else if (opcode & kControlBit) {
    if (!(first & kFinalBit) || length >= kLength16)
      close_with(kProtocolError, "a control frame must be final, and have at most 125 bytes");
  } else if (opcode == kText && !options_->is_text) {
    close_with(kUnsupportedData, "text frames are not accepted; send binary frames");
  } else if (std::exchange(in_message_, !(first & kFinalBit)) != (opcode == kContinuation)) {
    close_with(kProtocolError, "the fragments of a message are out of order");
  }
  return state_ == State::kOpen;
}

std::size_t WebSocket::write(OutputQueue bytes) {
  if (state_ != State::kOpen) return 0;
  waiting_.add(std::move(bytes));
  return flush();
}

std::size_t WebSocket::flush() {
  if (unwritten_ > 0 || (waiting_.empty() && pong_.empty())) return 0;
  unwritten_payload_ = waiting_.size();
  OutputQueue frames = std::exchange(pong_, {});
  if (options_->is_text) {
    append_text_frames(frames, std::exchange(waiting_, {}));
  } else {
    append_frame(frames, kBinary, std::exchange(waiting_, {}));
  }
  unwritten_ = frames.size();
  return count_written(inner_.write(std::move(frames)));
}

std::size_t WebSocket::count_written(std::size_t bytes) {
  unwritten_ -= bytes;
  const std::size_t before = unwritten_payload_;
  unwritten_payload_ = std::min(before, unwritten_);
  return before - unwritten_payload_;
}

void WebSocket::close(bool /*end_output*/) {
  close_with(kNormalClosure);
}

void WebSocket::close_with(std::uint16_t code, std::string_view reason) {
  if (std::exchange(state_, State::kClosed) == State::kOpen) {
    unwritten_ = 0;  // nothing is counted from now on, so the rest need not wait
    flush();
    failure_ = reason;
    const std::string status = {static_cast<char>(code >> 8), static_cast<char>(code)};
    inner_.write(make_frame(kClose, status + failure_));
  }
  inner_.close(true);
}

SocketEnds WebSocket::ends() const {
  SocketEnds result = inner_.ends();
  result.websocket = true;
  return result;
}

}  // namespace segue::tcp
