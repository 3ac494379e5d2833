#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/sockets/borrowed_socket.h"
#include "common/zmq/zmq_socket.h"

namespace segue::router {

/// The connections to clients: a Listener, or a fake in tests. Used only
/// on the event loop thread.
class ClientOutput {
 public:
  virtual ~ClientOutput() = default;
  /// Sends `header`, a serialized RouterFrame, to the client on connection `peer`. Never blocks.
  /// Returns false and sends nothing if the client has disconnected or stopped reading.
  ///
  /// `bodies` are concatenated in a second ZeroMQ frame. Set `with_bodies` to send that frame even
  /// when it is empty.
  ///
  /// `bound` selects who limits the backlog of a slow client: the socket or the caller.
  virtual bool send(std::string_view peer, std::string header,
                    const std::vector<SharedBytes>& bodies, bool with_bodies,
                    ZmqSocket::Bound bound) = 0;
  /// Returns the bytes received from a client, including incomplete frames, or 0 if unknown.
  virtual std::uint64_t received_bytes(const std::string& /*peer*/) { return 0; }
  /// Returns the bytes that have reached a client's machine, or 0 if unknown.
  virtual std::uint64_t delivered_bytes(std::string_view /*peer*/) { return 0; }
  /// Returns true if the client is on a Unix socket, and has read all that was written to it.
  virtual bool has_read_all(std::string_view /*peer*/) { return false; }
  virtual SocketEnds ends(std::string_view /*peer*/) { return {}; }
  /// Returns the memory used by frames that are queued for a client.
  virtual std::uint64_t unsent_bytes(std::string_view /*peer*/) { return 0; }
  /// Closes a client's connection and discards its queued frames.
  virtual void disconnect(std::string_view /*peer*/) {}
  /// Records whether a connection has an open session. Without one, it is closed after
  /// timeouts.login.
  virtual void set_logged_in(std::string_view /*peer*/, bool /*logged_in*/) {}
  /// Postpones a connection's login deadline, at most once.
  virtual void extend_login(std::string_view /*peer*/, Duration /*extra*/) {}
  /// Restarts the login timeout of a connection whose login waits for its turn.
  virtual void renew_login(std::string_view /*peer*/) {}
};

}  // namespace segue::router
