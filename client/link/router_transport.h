#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/zmq/zmq_socket.h"
#include "segue/error.h"

namespace segue::client {

/// Carries frames to and from one router at a time. Not thread-safe.
class RouterTransport {
 public:
  virtual ~RouterTransport() = default;
  /// Drops the current connection and starts connecting to `endpoint`. Does not block.
  virtual segue::Status connect(const std::string& endpoint) = 0;
  virtual void disconnect() = 0;
  /// Queues a frame. Returns false if the send queue is full.
  virtual bool send(std::string header, const std::vector<SharedBytes>& bodies,
                    bool with_bodies) = 0;
  virtual bool receive(WireMessage& message) = 0;
  /// Returns why the connection failed, or an empty string if it has not. Frames that arrived
  /// earlier can still be received.
  virtual std::string_view broken() = 0;
  /// Classifies the failure that broken() describes.
  virtual ErrorReason broken_reason() { return ErrorReason::kOther; }
  /// Returns the bytes received on this connection, including incomplete frames, or 0 if unknown.
  virtual std::uint64_t received_bytes() { return 0; }
  /// Returns how long the I/O thread may sleep before it must serve this transport again, at most
  /// `timeout`. Returns zero if input is already waiting.
  virtual Duration prepare_wait(Duration timeout) = 0;
};

}  // namespace segue::client
