#include "router/wire/buffered_socket.h"

#include <algorithm>

namespace segue::router {

void InputBuffer::add(std::string_view bytes) {
  if (!shared_.empty()) copy_unread();
  received_ += bytes.size();
  append_towards(buffer_, bytes, position_ + awaited_bytes_);
}

void InputBuffer::copy_unread() {
  std::string rest(unread());
  buffer_.swap(rest);
  shared_ = {};
  position_ = 0;
}

BufferedSocket::BufferedSocket(const tcp::SocketEvent& opened, const WireServices& services,
                               OutputBuffer& output, SessionLink& link,
                               std::uint32_t min_read_ahead)
    : socket_(opened.socket),
      services_(services),
      output_(output),
      link_(link),
      min_read_ahead_(min_read_ahead),
      uploads_(services, link, min_read_ahead),
      address_(opened.text) {
  allow_input(nullptr);
}

void BufferedSocket::on_event(tcp::SocketEvent& event) {
  using Type = tcp::SocketEvent::Type;
  if (event.type == Type::kData) {
    input_.add(event.data());
    link_.on_memory_changed();
  } else if (event.type == Type::kWritten) {
    output_.written_ += event.bytes;
  } else if (event.type == Type::kProxied) {
    address_ = std::move(event.text);
    proxied_port_ = event.client_port;
  } else if (event.type == Type::kSecured) {
    certificate_name_ = std::move(event.text);
    verify_ = std::move(event.verify_certificate);
  } else if (event.type == Type::kBadProxy) {
    services_.log.warn("proxy_header_refused", {{"address", address_}, {"reason", event.text}});
  } else if (event.type == Type::kBadWebSocket) {
    services_.log.info("websocket_refused", {{"address", address_}, {"reason", event.text}});
  } else if (event.type == Type::kClosed) {
    if (!event.text.empty()) {
      services_.log.info("tls_handshake_failed", {{"address", address_}, {"reason", event.text}});
    }
    disconnected_ = true;
    output_.mute();
  }
}

std::vector<tcp::SocketEvent> BufferedSocket::replay(std::uint64_t id) const {
  using Type = tcp::SocketEvent::Type;
  SEGUE_CHECK(input_.consumed() == 0 && output_.offset() == 0);
  std::vector<tcp::SocketEvent> events{
      {.type = Type::kOpened, .id = id, .text = address_, .socket = socket_},
      {.type = Type::kProxied, .id = id, .text = address_, .client_port = proxied_port_},
      {.type = Type::kSecured, .id = id, .text = certificate_name_, .verify_certificate = verify_},
      {.type = Type::kData, .id = id, .text = std::string(input_.unread())}};
  if (disconnected_) events.push_back({.type = Type::kClosed, .id = id});
  return events;
}

void BufferedSocket::allow_input(const Session* session) {
  input_.compact();
  link_.on_memory_changed();
  std::uint64_t room = UINT64_MAX;
  if (!uploads_.is_idle(input_.awaited_bytes())) {
    const bool has_waiting_frame = !input_.unread().empty() && !input_.lacks_bytes();
    // A client that does not read its replies has stopped its own upload.
    room = uploads_.room(input_, closed_ ? nullptr : session,
                         has_waiting_frame && !replies_backed_up());
  }
  if (closed_) return;
  const bool is_uploading = room != UINT64_MAX;
  const std::uint64_t window = read_ahead(session, is_uploading);
  const std::uint64_t needed = std::max<std::uint64_t>(window / 2, input_.awaited_bytes());
  if (!is_uploading && allowed_ >= input_.consumed() + needed) return;
  std::uint64_t end = input_.consumed() + std::max(window, needed);
  if (is_uploading) end = std::min(end, input_.received() + room);
  if (std::exchange(allowed_, end) != end) socket_->read_until(end);
}

void BufferedSocket::hold_input() {
  input_.compact();
  link_.on_memory_changed();
  uploads_.room(input_, /*session=*/nullptr, /*is_paused=*/true);
  const std::uint64_t end = input_.received() + min_read_ahead_;
  if (closed_ || allowed_ <= end) return;
  allowed_ = end;
  socket_->read_until(end);
}

std::uint64_t BufferedSocket::read_ahead(const Session* session, bool is_uploading) {
  // What is read ahead may be the start of a message that must wait. So a connection earns its
  // read-ahead with small messages, and loses it with an upload.
  const std::uint64_t input = input_.received() - std::exchange(seen_, input_.received());
  const bool was_uploading = std::exchange(was_uploading_, is_uploading);
  earned_read_ahead_ = was_uploading ? 0 : std::max(earned_read_ahead_, 4 * input);
  std::uint64_t bytes = session == nullptr ? 0 : session->ledger()->options().window_bytes;
  if (!is_uploading) bytes = std::min(bytes, earned_read_ahead_);
  return std::clamp<std::uint64_t>(bytes, min_read_ahead_, kMaxReadAhead);
}

void BufferedSocket::write_ahead(std::string frame) {
  if (!output_.muted()) write(std::move(frame));
}

std::size_t BufferedSocket::flush() {
  if (output_.offset() == output_.taken_ || output_.is_paused_) return 0;
  output_.earlier_.add(std::exchange(output_.buffer_, {}));
  return write(std::exchange(output_.earlier_, {}));
}

std::size_t BufferedSocket::write(tcp::OutputQueue bytes) {
  // In this time, even a slow client reads what a socket's buffer holds by default.
  constexpr Duration kLongPause = std::chrono::seconds(10);
  if (services_.time.now >= last_output_at_ + kLongPause) burst_start_ = output_.taken_;
  last_output_at_ = services_.time.now;
  output_.taken_ += bytes.size();
  const std::size_t written = socket_->write(std::move(bytes));
  output_.written_ += written;
  return written;
}

ReadPosition BufferedSocket::read_position() const {
  const std::uint64_t undelivered = socket_->undelivered_bytes();
  ReadPosition position{output_.written_ - std::min(output_.written_, undelivered)};
  // Allow for the overhead of TLS, and for heartbeats that a dead client has not taken.
  const std::uint64_t reached = position.bytes + undelivered / 512 + 256;
  if (reached >= burst_start_)
    position.buffered_bytes = position.bytes - std::min(position.bytes, burst_start_);
  return position;
}

void BufferedSocket::close(bool end_output) {
  closed_ = true;
  input_.consume(input_.unread().size());
  flush();
  output_.mute();
  socket_->close(end_output);
}

SocketEnds BufferedSocket::ends() const {
  SocketEnds result = socket_->ends();
  if (proxied_port_ != 0) result.peer_port = proxied_port_;
  return result;
}

}  // namespace segue::router
