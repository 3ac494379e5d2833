#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <thread>
#include <vector>

#include "common/base/check.h"
#include "tests/fakes/reserved_port.h"

namespace segue {

/// Forwards TCP connections to a loopback endpoint at 256 kbit/s in each direction.
class SlowRelay {
 public:
  static constexpr std::size_t kBytesPerSecond = 32'000;

  explicit SlowRelay(const std::string& target) {
    target_.sin_family = AF_INET;
    target_.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    target_.sin_port =
        htons(static_cast<std::uint16_t>(std::stoi(target.substr(target.rfind(':') + 1))));
    SEGUE_CHECK(::listen(port_.fd(), SOMAXCONN) == 0);
    acceptor_ = std::thread([this] { accept_connections(); });
  }
  ~SlowRelay() {
    ::shutdown(port_.fd(), SHUT_RDWR);
    acceptor_.join();
    for (const int fd : sockets_) ::shutdown(fd, SHUT_RDWR);
    for (std::thread& copier : copiers_) copier.join();
    for (const int fd : sockets_) ::close(fd);
  }
  SlowRelay(const SlowRelay&) = delete;
  SlowRelay& operator=(const SlowRelay&) = delete;

  std::string endpoint() const { return port_.endpoint(); }
  /// Returns how many connections have reached the target.
  int connections() const { return connections_; }

 private:
  void accept_connections() {
    while (true) {
      const int near = ::accept4(port_.fd(), nullptr, nullptr, SOCK_CLOEXEC);
      if (near < 0) return;
      const int far = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      if (::connect(far, reinterpret_cast<sockaddr*>(&target_), sizeof target_) != 0) {
        ::close(near);
        ::close(far);
        continue;
      }
      ++connections_;
      sockets_.insert(sockets_.end(), {near, far});
      copiers_.emplace_back(copy, near, far);
      copiers_.emplace_back(copy, far, near);
    }
  }
  static void copy(int from, int to) {
    std::array<char, 1024> buffer{};
    while (true) {
      const ssize_t got = ::read(from, buffer.data(), buffer.size());
      const auto size = static_cast<std::size_t>(got);
      if (got <= 0 || ::send(to, buffer.data(), size, MSG_NOSIGNAL) != got) break;
      std::this_thread::sleep_for(std::chrono::microseconds(size * 1'000'000 / kBytesPerSecond));
    }
    ::shutdown(to, SHUT_RDWR);
  }

  ReservedPort port_;
  sockaddr_in target_{};
  std::atomic<int> connections_{0};
  std::vector<int> sockets_;
  std::vector<std::thread> copiers_;
  std::thread acceptor_;
};

}  // namespace segue
