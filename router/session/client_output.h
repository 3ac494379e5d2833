#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/net/zmq_socket.h"

namespace segue::router {

/// The destination of frames for clients: the ZeroMQ ROUTER socket, or a fake in tests. Used only
/// on the event loop thread.
class ClientOutput {
 public:
  virtual ~ClientOutput() = default;
  /// Sends `header`, a serialized RouterFrame, to the client with routing id `peer`. Never blocks.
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
};

}  // namespace segue::router
