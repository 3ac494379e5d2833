#pragma once

#include <functional>
#include <optional>

#include "router/wire/request_queue.h"
#include "router/wire/wire_context.h"

namespace segue::router {

/// The state that a SessionConnection shares with the parts of its protocol.
struct SessionContext : WireContext {
  SessionContext(const WireServices& router, const tcp::SocketEvent& opened, OutputBuffer& buffer,
                 SessionLink::Owner& owner)
      : WireContext(router, opened, buffer, owner), requests(router, *this) {}

  /// Makes the connection close with `error`, unless it has already failed.
  void fail(Status error) {
    if (!failure) failure = std::move(error);
  }

  RequestQueue requests;
  std::optional<Status> failure;
  /// False once the client has disconnected, or the connection has begun to close. Deliveries must
  /// then be released instead of written.
  bool delivering = true;
  /// True if advance() has more to write once the socket has taken the output.
  bool awaits_output = false;
};

/// Runs a connection that logs in, exchanges frames and closes: its turns on the event loop, its
/// heartbeats, and the steps of closing. A subclass supplies the frames. Not thread-safe.
///
/// However a connection ends, the publishes and requests that it has read are carried out first.
class SessionConnection : public WireConnection, protected SessionLink::Owner {
 public:
  const BufferedSocket& socket() const final { return shared_.socket; }
  void on_socket_event(tcp::SocketEvent& event) final;
  Progress poll() final;
  TimePoint on_timer() final;
  bool awaits_verification() const final { return logging_in_ && state_ == State::kRunning; }
  void abort() final;

 protected:
  /// `context` and `output` may be constructed later. See WireProtocol::accept() for `on_work`.
  SessionConnection(const WireServices& services, SessionContext& context, OutputBuffer& output,
                    std::function<void()> on_work)
      : router_(services), shared_(context), buffer_(output), on_work_(std::move(on_work)) {}

  void wake() final { on_work_(); }
  /// An override adds the protocol's own memory.
  std::uint64_t memory_bytes() const override;

  /// Starts a login, in place of an earlier session, and reads no input until it has ended. Fills
  /// in the client's addresses. Ends with on_logged_in(), or with on_session_closed().
  void log_in(Session::Identity identity, Credentials credentials);
  /// Sends a heartbeat when there was no output for `send`, and disconnects a client that is silent
  /// for `timeout`. Zero disables either. Call before log_in().
  void set_heartbeats(Duration send, Duration timeout);
  /// Begins to close at the client's request. No further input is read.
  void close_gracefully();
  /// Returns true once a session that is not a management session has opened.
  bool has_opened() const { return has_opened_; }

  /// Handles the next frame of the input. Returns false if it is incomplete, or must wait.
  virtual bool read_frame() = 0;
  /// Returns true while the protocol cannot take another frame, for example during a request.
  virtual bool holds_input() const { return false; }
  virtual void on_logged_in() = 0;
  /// Reports that the session core has refused the login or ended the session. An override must
  /// pass the reason to SessionContext::fail(), which closes the connection.
  virtual void on_session_closed(const v1::Close& close) = 0;
  /// Receives deliveries, confirms, returns and cancellations.
  virtual void on_session_event(SessionLink::Event& event) = 0;
  /// Does the work that events and frames have caused. Runs at least once in each poll(), before
  /// the settlements are flushed.
  virtual void advance() = 0;
  /// Returns when advance() must run even without an event.
  virtual TimePoint next_deadline() const { return TimePoint::max(); }
  virtual void write_heartbeat() = 0;
  /// Cancels the consumers, so that others get the messages while the connection closes.
  virtual void stop_consuming() = 0;
  /// Frees the protocol's state after the session has been dropped.
  virtual void clear() = 0;
  /// Writes the last frame. `error` is null after close_gracefully().
  virtual void write_close(const Status* error) = 0;

 private:
  enum class State {
    kRunning,
    kDraining,   // the earlier publishes and requests still run
    kReleasing,  // the session has ended, and its exclusive queues are being deleted
    kClosed,
  };

  void take_event(SessionLink::Event& event);
  bool wants_input() const;
  /// Returns true if it has handled anything.
  bool read_input();
  TimePoint heartbeat_due_at() const;
  TimePoint input_deadline() const;
  TimePoint next_timer() const;
  void enter(State state);
  void continue_closing();
  void end_session();
  void close_socket();

  const WireServices& router_;
  SessionContext& shared_;
  OutputBuffer& buffer_;
  const std::function<void()> on_work_;
  State state_ = State::kRunning;
  TimePoint entered_at_;
  TimePoint last_input_at_;
  Duration heartbeat_interval_{};
  Duration input_timeout_{};
  bool logging_in_ = false;
  bool has_opened_ = false;
  bool closed_by_client_ = false;
  bool socket_closed_ = false;
};

}  // namespace segue::router
