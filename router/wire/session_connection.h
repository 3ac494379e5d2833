#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/base/step.h"
#include "router/wire/delivered_batch.h"
#include "router/wire/login.h"
#include "router/wire/wire_context.h"

namespace segue::router {

/// The constants that describe a protocol on TCP to SessionConnection.
struct ProtocolProfile {
  /// See Session::Identity::protocol.
  std::string_view name;
  Dialect dialect;
  /// Limits the serialized header of a published message, together with limits.max_frame_bytes.
  std::uint64_t max_header_bytes;
  /// How long the last frame waits for the confirms of earlier publishes, unless it answers the
  /// client's own close.
  Duration max_close_delay = std::chrono::seconds(1);
  /// True if the broker answers the client's close, which confirms that its work is done.
  bool answers_close = true;
};

/// Runs a connection of any protocol on TCP: its login, its turns on the event loop, its
/// heartbeats, and the steps of closing. A subclass supplies the frames. Not thread-safe.
///
/// However a connection ends, the publishes that it has read are carried out first. Only a
/// publisher that is blocked or has left can lose some. See choose_sessions_to_close().
class SessionConnection : public WireConnection, protected SessionLink::Owner {
 public:
  const BufferedSocket& socket() const final { return shared_.socket; }
  void on_socket_event(tcp::SocketEvent& event) final;
  Progress poll() override;
  TimePoint on_timer() final;
  bool awaits_verification() const final { return logging_in_ && state_ == State::kRunning; }
  void abort() final;

 protected:
  /// The references must outlive this object, but `context` and `output` may be constructed later.
  /// See WireProtocol::accept() for `opened` and `on_work`.
  SessionConnection(const ProtocolProfile& profile, const WireServices& services,
                    WireContext& context, OutputBuffer& output, const tcp::SocketEvent& opened,
                    std::function<void()> on_work)
      : profile_(profile),
        router_(services),
        shared_(context),
        buffer_(output),
        number_(opened.id),
        on_work_(std::move(on_work)) {}

  void wake() final { on_work_(); }
  /// An override adds the protocol's own memory.
  std::uint64_t memory_bytes() const override;
  std::optional<ReadPosition> read_position() const final;
  void end_connection(const Status& reason) final;

  // ---- logging in

  /// Starts a login, and reads no input until it has ended with on_logged_in() or
  /// on_session_closed(). Returns ACCESS_REFUSED if the credentials are malformed, and
  /// CONNECTION_FORCED if the router is stopping.
  ///
  /// A protocol that reports a wrong password before the client names its virtual host logs in
  /// twice, first without a virtual host. The password is checked only the first time.
  /// Clients take any failure of that first login for a wrong password. So it succeeds if the
  /// router cannot check the password now, and the second login checks it or reports why it cannot.
  Status log_in(Login login);
  /// Lets the handshake continue although the current login has not ended.
  void read_during_login() { login_pauses_input_ = false; }
  /// Returns the given credentials. If both are empty, returns those of the client's certificate,
  /// or else of `default_user`.
  Credentials credentials_or_default(std::string_view user, std::string_view password,
                                     const std::string& default_user) const;
  /// Returns true once the login to a virtual host has succeeded.
  bool has_opened() const { return has_opened_; }
  /// Names the client in the log, in case it is refused. log_in() does that too.
  void set_client_name(std::string_view name);
  /// Returns a name that no other connection to the cluster has.
  std::string unique_name() const;
  /// From now on, calls write_heartbeat() when there was no output for `send`, and on_silence()
  /// when there was no input for `timeout`. Zero disables either.
  void set_heartbeats(Duration send, Duration timeout);

  // ---- closing

  /// Begins to close at the client's request. No further input is read. `has_error` is true if the
  /// client has reported one.
  void close_gracefully(bool has_error = false);
  /// Logs that the client is refused, and begins to close without a last frame.
  void refuse_silently(const Status& reason) {
    log_refusal(reason);
    enter(State::kDraining);
  }
  bool closed_by_client() const { return closed_by_client_; }
  bool is_closing() const { return state_ != State::kRunning; }
  /// Returns true if the current step of closing must wait no longer for the client or a node.
  bool is_overdue() const;
  /// Returns true unless the session should stay until the client has read more of its output.
  bool is_flushed() const;

  // ---- what a protocol supplies, in the order in which poll() calls it

  virtual void on_logged_in() = 0;
  /// Reports that the session core has refused the login or ended the session. An override must
  /// pass the reason to WireContext::fail(), which closes the connection.
  virtual void on_session_closed(const v1::Close& close) = 0;
  virtual void on_delivery(DeliveredBatch& batch) = 0;
  /// Receives the session's other frames, such as confirms, returns and cancellations. The callback
  /// for a reply has already run.
  virtual void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) = 0;
  /// Returns true if the protocol has deliveries that it has not written.
  virtual bool has_unwritten_deliveries() const { return false; }
  /// Does the work that can let the input continue.
  virtual void resume() {}
  /// Returns true while the protocol cannot take another frame, for example during a request.
  virtual bool is_input_paused() const { return false; }
  /// Returns true if the client's acknowledgements may be waiting behind its earlier frames.
  virtual bool may_defer_settlements() const { return is_input_paused(); }
  /// Handles the next frame of the input. Returns kRetryLater if the frame is incomplete, or if it
  /// must wait until is_input_paused() is false again.
  virtual Step read_frame() = 0;
  /// Does the work that events and frames have caused. Runs at least once in each poll(), before
  /// the publishes and settlements are flushed. Must cancel the consumers of a connection that is
  /// slow to close, so that others get the messages meanwhile.
  virtual void advance() = 0;
  /// Finishes the work of a closing connection. The session ends when this returns kDone. By
  /// default, waits for the publishes, the requests and the output.
  virtual Step drain();
  /// Writes the last frame. `error` is null after close_gracefully().
  virtual void write_close(const Status* error) = 0;
  /// Returns true while the client must answer write_close(). read_frame() then gets its input.
  virtual bool awaits_close_reply() const { return false; }
  /// Frees the protocol's state after the session has been dropped.
  virtual void clear() = 0;

  /// Returns true once the handshake has succeeded. An earlier failure is logged as a refusal.
  virtual bool is_admitted() const { return has_opened_; }
  /// Returns when poll() must run even without an event.
  virtual TimePoint next_deadline() const { return TimePoint::max(); }
  virtual void write_heartbeat() {}
  /// May write and flush a last frame before abort() closes the socket.
  virtual void on_abort() {}
  /// By default, fails the connection with TIMEOUT.
  virtual void on_silence();

 private:
  enum class State {
    kRunning,
    kDraining,   // the earlier publishes and requests still run
    kReleasing,  // the session has ended, and its exclusive queues are being deleted
    kClosed,
  };

  /// Returns kRetryLater if the turn has ended before the last event.
  Step take_events();
  void take_event(SessionLink::Event& event);
  void on_session_opened();
  void end_login();
  bool wants_input() const;
  void read_input();

  /// Returns true if earlier publishes leave no room for another one.
  bool has_full_window() const;
  /// Lets the socket be read further, unless its input would only wait in the router.
  void admit_input();
  /// Returns true if watch_block() must run several times per second.
  bool watches_block() const;
  /// Updates Session::blockage(), and finds out whether the client of a waiting connection has
  /// gone.
  void watch_block();
  void fail_if_due();

  TimePoint heartbeat_due_at() const;
  TimePoint input_deadline() const;
  /// Returns when a heartbeat, a request or the protocol next has work.
  TimePoint next_work() const;
  TimePoint next_timer() const;

  void enter(State state);
  bool has_waited(Duration time) const { return router_.time.now - entered_at_ >= time; }
  void continue_closing();
  void log_refusal(const Status& reason) const;
  void end_session();
  /// Writes the last frame, if any. Closes the socket unless the client must answer that frame.
  void send_close();
  void close_socket();

  const ProtocolProfile& profile_;
  const WireServices& router_;
  WireContext& shared_;
  OutputBuffer& buffer_;
  const std::uint64_t number_;
  const std::function<void()> on_work_;

  State state_ = State::kRunning;
  std::string client_name_;
  TimePoint entered_at_;
  TimePoint last_input_at_;
  TimePoint watch_block_at_;
  std::optional<TimePoint> fail_at_;  // see WireContext::postponed_failure
  Duration heartbeat_interval_{};
  Duration input_timeout_{};
  bool keeps_publishes_ = false;  // even if the client goes while they wait
  bool takes_rest_ = false;       // the client has gone, so parse all buffered input
  bool logging_in_ = false;
  bool checks_only_password_ = false;  // in the current login
  bool login_pauses_input_ = false;
  bool has_opened_ = false;
  bool closed_by_client_ = false;
  bool has_sent_close_ = false;
  bool socket_closed_ = false;
};

}  // namespace segue::router
