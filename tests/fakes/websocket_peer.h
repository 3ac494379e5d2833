#pragma once

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/tcp_server/websocket.h"
#include "tests/fakes/output_bytes.h"

namespace segue::tcp {

inline constexpr std::string_view kUpgradeRequest =
    "GET /ws HTTP/1.1\r\nHost: broker\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Protocol: chat, mqtt\r\n\r\n";

/// A WebSocket on a fake socket. Records what the client and the protocol receive.
class WebSocketPeer final : private Socket {
 public:
  explicit WebSocketPeer(WebSocketOptions options = {{"mqtt", "mqttv3.1"}})
      : websocket(*this, std::make_shared<WebSocketOptions>(std::move(options)), handler_) {}

  /// Sends `bytes` in pieces of at most `piece` bytes, as far as flow control allows.
  void send(std::string_view bytes, std::size_t piece = SIZE_MAX) {
    unread += bytes;
    while (!closed && !unread.empty() && received_ < allowed_) {
      const std::size_t size = std::min({piece, unread.size(), allowed_ - received_});
      SocketEvent event{SocketEvent::Type::kData, 1, unread.substr(0, size)};
      unread.erase(0, size);
      received_ += size;
      websocket.on_event(event);
    }
  }

  /// Lets the socket write `bytes` more.
  void make_room(std::size_t bytes) {
    room += bytes;
    SocketEvent event{SocketEvent::Type::kWritten, 1, {}, drain()};
    if (event.bytes > 0) websocket.on_event(event);
  }

  std::size_t room = SIZE_MAX / 2;  // in the socket's buffer
  std::string unread;               // input that flow control has deferred
  std::string queued;               // output without room
  std::string output;
  bool closed = false;

  std::string payload;
  std::size_t reported_written = 0;
  std::string failure;

 private:
  void read_until(std::uint64_t offset) override { allowed_ = offset; }
  std::size_t write(OutputQueue queue) override {
    const std::string bytes = bytes_of(std::move(queue));
    if (closed) return 0;
    const bool was_idle = queued.empty();
    queued += bytes;
    return was_idle ? drain() : 0;
  }
  void close(bool) override { closed = true; }
  void abort() override { closed = true; }

  std::size_t drain() {
    const std::size_t size = std::min(room, queued.size());
    output.append(queued, 0, size);
    queued.erase(0, size);
    room -= size;
    return size;
  }

  std::size_t allowed_ = 0;
  std::size_t received_ = 0;
  const std::function<void(SocketEvent&)> handler_ = [this](SocketEvent& event) {
    if (event.type == SocketEvent::Type::kData) payload += event.data();
    if (event.type == SocketEvent::Type::kWritten) reported_written += event.bytes;
    if (event.type == SocketEvent::Type::kBadWebSocket) failure += event.text;
  };

 public:
  WebSocket websocket;  // last, because it refers to handler_
};

}  // namespace segue::tcp
