#pragma once

#include <cstdint>
#include <initializer_list>
#include <memory>
#include <string>
#include <string_view>

#include "router/protocols/amqp/frames.h"
#include "tests/simulation/tcp_connection.h"

namespace segue::simulation {

struct AmqpQueue {
  std::string vhost = {};
  std::string name = {};
};

/// An AMQP 0-9-1 connection with one channel. It sends heartbeats even while it does not read, and
/// never reconnects. Fails the run if the router closes it, unless may_be_closed() allows that.
class AmqpClient : public Host {
 public:
  using Method = router::amqp::Method;
  using MethodId = router::amqp::MethodId;
  using Arguments = std::initializer_list<router::amqp::Argument>;

  /// Starts connecting. A `bytes_per_second` of 0 means that the link has no rate limit.
  AmqpClient(World& world, SimulatedRouter& target, std::string name, std::string vhost,
             std::uint64_t bytes_per_second = 0);

  bool is_open() const { return state_ == State::kOpen; }
  bool has_ended() const { return state_ == State::kEnded; }

  /// Sends queue.declare or queue.purge. Requires is_open().
  void call(MethodId method, Arguments arguments);
  bool awaits_reply() const { return awaits_reply_; }
  /// Returns the message count in the reply to the last call().
  std::uint64_t message_count() const { return message_count_; }

  /// Closes the socket without a handshake, as a killed process does.
  void kill();
  /// Stops without closing the socket, as after a power loss. Only missed heartbeats reveal that.
  void vanish();

 protected:
  /// Called when the channel is open.
  virtual void on_open() {}
  /// Called for the channel's methods, except for those that open or close it or answer call().
  virtual void on_method(const Method& /*method*/) {}
  /// Called when the body that follows a method is complete.
  virtual void on_body(std::string_view /*body*/) {}
  virtual void on_ended() {}
  /// Takes the client's next actions on the open channel. Returns the time until the following one.
  virtual Duration act() { return 1h; }
  /// Returns false while the application leaves its socket unread.
  virtual bool is_reading() const { return true; }
  /// Returns true if the router is entitled to close the connection now.
  virtual bool may_be_closed() const { return false; }

  /// These add frames to the output, which is sent at the end of the loop iteration, or once it is
  /// large.
  void send(MethodId method, Arguments arguments);
  void send_content(std::string_view body, bool is_persistent);
  /// Returns true if a real client would now be blocked in a write.
  bool is_backed_up() const { return connection_->is_sending(); }

 private:
  using FrameType = router::amqp::Frame::Type;
  enum class State { kOpening, kOpen, kEnded };

  Duration iterate() final;
  /// Handles the next frame. Returns false if it has not arrived completely.
  bool read_frame();
  void handle_method(const Method& method);
  void send_frame(FrameType type, std::uint16_t channel, std::string_view payload);
  void on_closed_by_router(std::string_view reason);

  const std::string vhost_;
  const std::shared_ptr<TcpConnection> connection_;
  State state_ = State::kOpening;
  std::string input_;
  std::size_t handled_bytes_ = 0;  // at the start of `input_`
  std::string output_{router::amqp::kProtocolHeader};
  std::string body_;
  std::uint64_t body_bytes_ = 0;  // as announced by the content header
  TimePoint heartbeat_at_{};
  bool awaits_reply_ = false;
  std::uint64_t message_count_ = 0;
};

}  // namespace segue::simulation
