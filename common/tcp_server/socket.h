#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/sockets/borrowed_socket.h"
#include "common/tcp_server/output_queue.h"

namespace segue::tcp {

/// Controls an accepted TCP or TLS connection that carries another protocol than HTTP. The calls
/// do not block, and do nothing once the connection or its SocketSet has ended. Event loop only.
class Socket {
 public:
  virtual ~Socket() = default;

  /// Allows reading until the socket has received `offset` bytes in total. It reads nothing at
  /// first.
  virtual void read_until(std::uint64_t offset) = 0;
  /// Returns the number of bytes that the socket has taken at once, and queues the rest. The caller
  /// must bound the queue, with the help of kWritten events.
  virtual std::size_t write(OutputQueue bytes) = 0;
  /// Returns OutputQueue::memory_bytes() of the queued bytes.
  virtual std::size_t memory_bytes() const { return 0; }
  /// Writes the queued bytes and discards input, until the client closes or two seconds have
  /// passed. With `end_output`, the client sees the end of its input right after those bytes.
  virtual void close(bool end_output) = 0;
  /// Closes the connection at once.
  virtual void abort() = 0;
  /// Returns true if the client has closed, even if no event has reported that yet. Costs a system
  /// call.
  virtual bool peer_has_closed() const { return false; }
  /// Returns how long ago the client's latest input reached this machine. Costs a system call.
  virtual Duration input_age() const { return {}; }
  /// Returns the written bytes that have not reached the client's machine. Costs a system call.
  virtual std::size_t undelivered_bytes() const { return 0; }
  /// Returns the addresses of the socket, which is a proxy's if there is one.
  virtual SocketEnds ends() const { return {}; }
  /// Returns true if the client is a web page whose origin the listener does not list.
  virtual bool is_foreign_page() const { return false; }
};

struct SocketEvent {
  enum class Type {
    kOpened,        // always first; `text` is the client's IP address
    kProxied,       // `text` is the client's IP address from a PROXY header; it replaces the first
    kBadProxy,      // `text` is the problem with a PROXY header; kClosed follows
    kHandshaking,   // the TLS handshake has got its turn
    kSecured,       // `text` is the common name of the client's verified certificate, or empty
    kBadWebSocket,  // `text` is the problem with the upgrade or with a frame; the socket closes
    kData,          // data() has arrived
    kWritten,       // `bytes` more queued bytes have been written to the socket
    kClosed,        // always last; `text` is the reason if the TLS handshake has failed
  };

  /// Returns the bytes that the client has sent, if this event has the type kData.
  std::string_view data() const { return borrowed.empty() ? text : borrowed; }

  Type type;
  std::uint64_t id;  // unique among the sockets of one server
  std::string text = {};
  std::size_t bytes = 0;
  std::shared_ptr<Socket> socket = {};  // set in kOpened
  /// Set in kSecured if the client has a certificate. Checks that it is still valid.
  std::function<Status()> verify_certificate = {};
  std::uint16_t client_port = 0;   // set in kProxied if the header names a client
  std::string_view protocol = {};  // set in kOpened, as passed to Server::listen()
  /// Replaces `text` in a kData event, to save a copy. Valid only until the handler returns.
  std::string_view borrowed = {};
  /// Set in kOpened: a number that identifies the listener, and whether it uses TLS.
  std::uint32_t listener = 0;
  bool is_tls = false;
};

}  // namespace segue::tcp
