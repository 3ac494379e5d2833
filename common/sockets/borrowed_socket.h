#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace segue {

/// The address reported for every peer on a Unix socket.
inline constexpr std::string_view kLocalAddress = "local";

/// Converts an IPv4-mapped address such as "::ffff:10.0.0.1" to "10.0.0.1". Returns any other
/// address unchanged.
std::string unmapped_address(std::string_view address);

/// The peer's port and the local address of a TCP connection. Empty for a Unix socket.
struct SocketEnds {
  std::uint16_t peer_port = 0;
  std::string local_address = {};
  std::uint16_t local_port = 0;
  bool websocket = false;
};
SocketEnds socket_ends(int descriptor);

/// A kernel socket that belongs to ZeroMQ's I/O thread. That thread may close the descriptor at any
/// time, and its number may then be reused. This class detects reuse by comparing inode numbers.
class BorrowedSocket {
 public:
  explicit BorrowedSocket(int descriptor);

  /// Returns false once ZeroMQ has closed the socket.
  bool is_open() const;
  /// Returns the peer's IP address, kLocalAddress, or an empty string if the peer has disconnected.
  std::string peer_address() const;
  SocketEnds ends() const { return is_open() ? socket_ends(descriptor_) : SocketEnds(); }
  /// Returns the number of bytes received so far, or 0 for a Unix socket or a closed socket.
  std::uint64_t received_bytes() const;
  /// Like received_bytes(), for the output that has reached the peer's machine.
  std::uint64_t delivered_bytes() const;
  /// Returns true if the peer's process has read everything that was written to the socket. Only a
  /// Unix socket reveals that, so the result is false for TCP.
  bool peer_has_read_all() const;

 private:
  friend class SocketCloser;

  int descriptor_;
  std::uint64_t inode_;
};

/// Ends the connections of borrowed sockets. Reserves two descriptors, so that it also works when
/// the process has none left. Not thread-safe.
class SocketCloser {
 public:
  SocketCloser();
  ~SocketCloser();
  SocketCloser(const SocketCloser&) = delete;
  SocketCloser& operator=(const SocketCloser&) = delete;

  /// Shuts the connection down, which makes ZeroMQ close it. Does nothing if it is already closed.
  void shut_down(const BorrowedSocket& socket);

 private:
  const int placeholder_;
  const int duplicate_;
};

}  // namespace segue
