#pragma once

#include "common/tcp_server/socket.h"
#include "common/tcp_server/websocket_upgrade.h"

namespace segue::tcp {

/// Carries a stream of bytes in the binary frames of a WebSocket (RFC 6455), on top of another
/// socket. All offsets and counts in its calls and events refer to the payload. The client must
/// send first: output before the upgrade is discarded.
///
/// Payload is passed on as it arrives, so the size of a frame does not matter. An idle connection
/// has no buffers. Event loop only.
class WebSocket final : public Socket {
 public:
  /// `handler` receives the translated events. The references must outlive this object's use.
  WebSocket(Socket& inner, std::shared_ptr<const WebSocketOptions> options,
            const std::function<void(SocketEvent&)>& handler)
      : inner_(inner), options_(std::move(options)), handler_(handler) {}

  /// Takes an event of the inner socket.
  void on_event(SocketEvent& event);

  void read_until(std::uint64_t offset) override;
  std::size_t write(OutputQueue bytes) override;
  std::size_t memory_bytes() const override {
    return waiting_.memory_bytes() + inner_.memory_bytes();
  }
  /// Sends a Close frame, after which the output always ends.
  void close(bool end_output) override;
  void abort() override { inner_.abort(); }
  bool peer_has_closed() const override { return inner_.peer_has_closed(); }
  Duration input_age() const override { return inner_.input_age(); }
  std::size_t undelivered_bytes() const override { return inner_.undelivered_bytes(); }
  SocketEnds ends() const override;
  bool is_foreign_page() const override { return is_foreign_page_; }

 private:
  enum class State { kUpgrading, kOpen, kClosed };

  // Each of these consumes some of `input`.
  void read_upgrade(std::string_view& input);
  void read_frame(std::string_view& input, std::string& payload);
  /// Checks the complete header_. Returns false after closing the connection.
  bool begin_frame();
  /// Writes the waiting output unless an earlier write is unfinished. Returns the payload written.
  std::size_t flush();
  /// Accounts for `bytes` that the inner socket has written. Returns the payload among them.
  std::size_t count_written(std::size_t bytes);
  /// Writes the waiting output and a Close frame. A `reason` is reported as kBadWebSocket.
  void close_with(std::uint16_t code, std::string_view reason = {});

  Socket& inner_;
  const std::shared_ptr<const WebSocketOptions> options_;
  const std::function<void(SocketEvent&)>& handler_;
  State state_ = State::kUpgrading;
  bool is_foreign_page_ = false;
  std::string failure_;  // not reported yet

  std::uint64_t allowed_ = 0;
  std::uint64_t overhead_ = 0;   // the input so far that was not payload
  std::string header_;           // of the current frame; ends with the mask for the next byte
  std::uint64_t remaining_ = 0;  // of the current frame
  bool in_message_ = false;      // the next data frame must be a continuation
  std::string partial_;          // the start of the upgrade request, or of a control frame's data

  // The inner socket has at most one write of ours, which ends with its payload. This makes the
  // accounting independent of the number of frames.
  std::size_t unwritten_ = 0;
  std::size_t unwritten_payload_ = 0;
  OutputQueue waiting_;  // the payload of the next frame
  std::string pong_;     // answers only the latest ping, which bounds the cost of a flood
};

}  // namespace segue::tcp
