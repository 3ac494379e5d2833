#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "router/protocols/amqp/context.h"
#include "router/protocols/amqp/open_channel.h"

namespace segue::router::amqp {

/// One channel number of a connection. Assembles frames into commands, runs them in order, and
/// opens and closes the channel. Not thread-safe.
class Channel {
 public:
  Channel(Context& context, ChannelNumber number) : context_(context), number_(number) {}

  void on_frame(const Frame& frame);
  /// Runs the waiting commands until one has to wait again.
  void run();
  /// Closes the channel or the connection, depending on the error's code.
  void fail(const Status& error, MethodId cause);
  /// Cancels the consumers of a connection that is closing. Also requeues their deliveries, unless
  /// an acknowledgement may still follow. `input_ended` is true if no more frames will arrive.
  void stop_consuming(bool input_ended);

  /// Returns the channel's state, which exists while any consumer or publish refers to it.
  OpenChannel& open() { return *open_; }
  const OpenChannel& open() const { return *open_; }
  bool is_open() const { return state_ == State::kOpen; }
  /// Returns true if no command and no publish is outstanding.
  bool idle() const { return commands_.empty() && (!open_ || !open_->has_unanswered_publishes()); }
  /// Returns true if the channel has deliveries whose acknowledgements would wait behind a command.
  bool may_defer_settlements() const {
    return !commands_.empty() && open_ && open_->tags().unacked() > 0;
  }
  /// Returns true if the channel is closed and this object can be destroyed.
  bool unused() const {
    return state_ == State::kClosed && idle() && expects_ == Frame::Type::kMethod;
  }
  std::uint64_t memory_bytes() const;

 private:
  enum class State {
    kClosed,
    kOpen,
    kClosing,  // the broker has sent channel.close, and ignores methods until the client answers
  };
  /// An error and the method that caused it.
  struct Failure {
    Status error;
    MethodId cause;
  };
  /// A method frame's payload, and for basic.publish its content.
  struct Command {
    std::string method;
    std::string properties;
    SharedBytes body;
    std::uint64_t body_size = 0;

    std::uint64_t memory_bytes() const {
      return sizeof *this + method.capacity() + properties.capacity() + body.size();
    }
  };

  void on_method(std::string_view payload);
  void on_header(std::string_view payload);
  /// Tells BodyAdmission where the incoming message will go.
  void announce_body();
  void on_body(std::string_view payload);
  void submit(std::string_view method, const Content& content);
  /// See OpenChannel::execute().
  Step execute(const Method& method, const Content& content);
  void execute_unopened(const Method& method);
  /// Carries out channel.open.
  Status start();
  /// Sends the pending channel.close and tears the channel down.
  Step continue_closing();

  Context& context_;
  const ChannelNumber number_;
  State state_ = State::kClosed;
  std::unique_ptr<OpenChannel> open_;
  std::optional<Failure> failure_;  // not reported yet
  Frame::Type expects_ = Frame::Type::kMethod;
  Command incoming_;                                         // without its body
  PartialMessage incoming_body_{context_.socket.uploads()};  // empty if the body has only one frame
  std::uint64_t missing_bytes_ = 0;                          // of the incoming body
  bool keeps_body_ = false;
  std::list<Command> commands_;
};

}  // namespace segue::router::amqp
