#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdint>
#include <string>

#include "common/base/check.h"

namespace segue {

/// Reserves a free TCP port on the loopback interface by binding it without listening. A server
/// that sets SO_REUSEADDR, as ZeroMQ does, can listen on the port, but the kernel does not hand it
/// to another test.
class ReservedPort {
 public:
  ReservedPort() : fd_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    address_.sin_family = AF_INET;
    address_.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address_;
    const int on = 1;
    SEGUE_CHECK(::bind(fd_, reinterpret_cast<sockaddr*>(&address_), size) == 0);
    SEGUE_CHECK(::getsockname(fd_, reinterpret_cast<sockaddr*>(&address_), &size) == 0);
    SEGUE_CHECK(::setsockopt(fd_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0);
  }
  ~ReservedPort() { ::close(fd_); }
  ReservedPort(const ReservedPort&) = delete;
  ReservedPort& operator=(const ReservedPort&) = delete;

  int fd() const { return fd_; }
  std::uint16_t number() const { return ntohs(address_.sin_port); }
  std::string endpoint() const { return "tcp://127.0.0.1:" + std::to_string(number()); }

 private:
  const int fd_;
  sockaddr_in address_{};
};

}  // namespace segue
