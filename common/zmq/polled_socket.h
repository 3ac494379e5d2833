#pragma once

#include <chrono>
#include <zmq.hpp>

#include "common/base/check.h"

namespace segue {

/// A ZeroMQ socket that remembers whether it can have input. ZeroMQ makes two system calls to find
/// that a socket is empty, which adds up in a loop that tries many idle sockets.
///
/// An empty socket announces new input through its descriptor (ZMQ_FD in zmq_getsockopt(3)). Any
/// call on the socket can consume that announcement, so all calls go through use().
class PolledSocket {
 public:
  using Clock = std::chrono::steady_clock;
  /// Covers the loop iterations that handle one message, and bounds the delay of other input while
  /// the loop is too busy to poll. Must be shorter than the delay of ZapHandler's replies.
  static constexpr auto kPollLifetime = std::chrono::microseconds(300);

  PolledSocket(zmq::context_t& context, zmq::socket_type type)
      : socket_(context, type), descriptor_(socket_.get(zmq::sockopt::fd)) {}

  zmq::socket_t& use() {
    input_ = Input::kUnknown;
    return socket_;
  }
  int descriptor() const { return descriptor_; }

  /// Receives a frame without blocking. Returns false if there is none, or if there was none in a
  /// poll that ended less than kPollLifetime ago.
  bool receive(zmq::message_t& frame) {
    if (input_ == Input::kNoneAtLastPoll && Clock::now() < polled_at_ + kPollLifetime) return false;
    input_ = Input::kNone;
    while (zmq_msg_recv(frame.handle(), socket_.handle(), ZMQ_DONTWAIT) < 0) {
      if (zmq_errno() == EAGAIN) return false;
      SEGUE_CHECK(zmq_errno() == EINTR);
    }
    input_ = Input::kUnknown;
    return true;
  }

  /// Returns true if descriptor() will announce the next input, and false if input is waiting.
  bool prepare_poll() {
    if (input_ != Input::kUnknown) return true;
    int events = 0;
    std::size_t size = sizeof events;
    if (zmq_getsockopt(socket_.handle(), ZMQ_EVENTS, &events, &size) != 0) return false;
    if ((events & ZMQ_POLLIN) != 0) return false;
    input_ = Input::kNone;
    return true;
  }
  /// Returns true if the socket is known to have had no input at the end of the poll.
  bool on_polled(bool readable, Clock::time_point now) {
    polled_at_ = now;
    if (input_ != Input::kUnknown) input_ = readable ? Input::kUnknown : Input::kNoneAtLastPoll;
    return input_ == Input::kNoneAtLastPoll;
  }

 private:
  enum class Input { kUnknown, kNone, kNoneAtLastPoll };

  zmq::socket_t socket_;
  int descriptor_;
  Input input_ = Input::kUnknown;
  Clock::time_point polled_at_{};
};

}  // namespace segue
