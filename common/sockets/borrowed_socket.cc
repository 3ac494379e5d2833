#include "common/sockets/borrowed_socket.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netdb.h>
#include <netinet/in.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/check.h"

namespace segue {
namespace {

/// Returns 0 if `descriptor` is not an open socket.
std::uint64_t socket_inode(int descriptor) {
  struct stat status{};
  return fstat(descriptor, &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

/// Returns the IP address and port that `query`, getpeername() or getsockname(), reports.
std::pair<std::string, std::uint16_t> socket_end(int descriptor,
                                                 int (*query)(int, sockaddr*, socklen_t*)) {
  sockaddr_storage storage{};
  auto* address = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  if (query(descriptor, address, &size) != 0) return {};
  if (storage.ss_family == AF_UNIX) return {std::string(kLocalAddress), 0};
  char host[NI_MAXHOST];
  char port[NI_MAXSERV];
  constexpr int kNumeric = NI_NUMERICHOST | NI_NUMERICSERV;
  if (getnameinfo(address, size, host, sizeof host, port, sizeof port, kNumeric) != 0) return {};
  return {unmapped_address(host), static_cast<std::uint16_t>(std::stoi(port))};
}

/// Returns all zeros if `descriptor` is not a TCP socket.
tcp_info tcp_statistics(int descriptor) {
  tcp_info info{};
  socklen_t size = sizeof info;
  return getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 ? info : tcp_info{};
}

}  // namespace

SocketEnds socket_ends(int descriptor) {
  const auto [address, port] = socket_end(descriptor, getsockname);
  if (port == 0) return {};
  return {socket_end(descriptor, getpeername).second, address, port};
}

std::string unmapped_address(std::string_view address) {
  constexpr std::string_view kPrefix = "::ffff:";
  if (address.starts_with(kPrefix)) address.remove_prefix(kPrefix.size());
  return std::string(address);
}

BorrowedSocket::BorrowedSocket(int descriptor)
    : descriptor_(descriptor), inode_(socket_inode(descriptor)) {}

bool BorrowedSocket::is_open() const {
  return inode_ != 0 && socket_inode(descriptor_) == inode_;
}

std::string BorrowedSocket::peer_address() const {
  return socket_end(descriptor_, getpeername).first;
}

std::uint64_t BorrowedSocket::received_bytes() const {
  const std::uint64_t bytes = tcp_statistics(descriptor_).tcpi_bytes_received;
  return bytes > 0 && is_open() ? bytes : 0;
}

std::uint64_t BorrowedSocket::delivered_bytes() const {
  const std::uint64_t bytes = tcp_statistics(descriptor_).tcpi_bytes_acked;
  return bytes > 0 && is_open() ? bytes : 0;
}

bool BorrowedSocket::peer_has_read_all() const {
  int domain = 0;
  socklen_t size = sizeof domain;
  if (getsockopt(descriptor_, SOL_SOCKET, SO_DOMAIN, &domain, &size) != 0) return false;
  int unread = 0;
  return domain == AF_UNIX && ioctl(descriptor_, SIOCOUTQ, &unread) == 0 && unread == 0 &&
         is_open();
}

SocketCloser::SocketCloser()
    : placeholder_(eventfd(0, EFD_CLOEXEC)), duplicate_(eventfd(0, EFD_CLOEXEC)) {
  SEGUE_CHECK(placeholder_ >= 0 && duplicate_ >= 0);
}

SocketCloser::~SocketCloser() {
  close(duplicate_);
  close(placeholder_);
}

void SocketCloser::shut_down(const BorrowedSocket& socket) {
  // Use a duplicate, because ZeroMQ could reuse the original between the check and the shutdown.
  // Check the original too: closing a duplicate of a database file would release its locks.
  if (!socket.is_open() || dup3(socket.descriptor_, duplicate_, O_CLOEXEC) < 0) return;
  if (socket_inode(duplicate_) == socket.inode_) {
    // Reset the connection on close, so that the kernel frees its buffers and the peer notices.
    const linger reset{1, 0};
    setsockopt(duplicate_, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    shutdown(duplicate_, SHUT_RDWR);
  }
  dup3(placeholder_, duplicate_, O_CLOEXEC);
}

}  // namespace segue
