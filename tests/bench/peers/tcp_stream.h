#pragma once

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <string_view>

#include "support.h"

namespace segue::bench::peers {

/// A blocking connection to a port of 127.0.0.1.
class TcpStream {
 public:
  /// The longest wait for the answer to a login, or to a similar request.
  static constexpr std::chrono::seconds kReplyTimeout{30};

  explicit TcpStream(std::uint16_t port) {
    const int on = 1;
    ::setsockopt(socket_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    const sockaddr_in address{AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
    if (::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
      fail("cannot connect");
    }
  }
  TcpStream(const TcpStream&) = delete;
  TcpStream& operator=(const TcpStream&) = delete;
  ~TcpStream() { ::close(socket_); }

  void write(std::string_view bytes) const {
    while (!bytes.empty()) {
      const auto written = ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (written < 0) fail("the broker closed the connection");
      bytes.remove_prefix(static_cast<std::size_t>(written));
    }
  }

  /// Returns the bytes that arrive first, or none after `timeout`. The next call overwrites them.
  std::string_view read(std::chrono::microseconds timeout) {
    if (!wait_for_socket(socket_, POLLIN, timeout)) return {};
    const auto size = ::recv(socket_, buffer_.data(), buffer_.size(), 0);
    if (size <= 0) fail("the broker closed the connection");
    return {buffer_.data(), static_cast<std::size_t>(size)};
  }

 private:
  const int socket_ = ::socket(AF_INET, SOCK_STREAM, 0);
  // About a quarter of the default prefetch, so that deliveries continue while acks are in flight.
  std::array<char, 256 << 10> buffer_{};
};

}  // namespace segue::bench::peers
