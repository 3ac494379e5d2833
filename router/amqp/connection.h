#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "common/http/stream.h"
#include "router/amqp/channel_table.h"
#include "router/amqp/context.h"
#include "router/amqp/handshake.h"

namespace segue::router::amqp {

/// One AMQP connection, which is one session. Handles channel 0, heartbeats and the socket's flow
/// control. Events only record their data, and poll() does the work. Not thread-safe.
class Connection final : private SessionLink::Owner {
 public:
  /// `on_work` is called when poll() has work to do, and must not call into this object.
  Connection(Services& services, std::uint64_t id, std::shared_ptr<http::Stream> stream,
             std::string address, std::function<void()> on_work);

  void on_stream_event(http::StreamEvent& event);
  /// Returns the earliest time at which on_timer() has work. Only poll() can make it earlier.
  TimePoint next_timer() const;
  void on_timer();
  /// Returns false if it has left work for a later call, to let other connections run.
  bool poll();
  /// Closes the socket at once. Requires that the connection has not opened.
  void abort();

  /// Returns true from connection.open-ok on.
  bool has_opened() const { return has_opened_; }
  /// Returns true while the client waits for its password check, which has its own time limit.
  /// on_timer() then runs on each tick.
  bool awaits_verification() const {
    return !authenticated_ && state_ >= State::kAuthenticating && state_ < State::kOpen;
  }
  /// Returns true if poll() must be called in every loop iteration.
  bool awaits_release() const { return state_ == State::kReleasing; }
  /// Returns true if the socket and the session are gone.
  bool finished() const { return state_ == State::kClosed && disconnected_; }
  const std::string& address() const { return context_.client.credentials.address; }
  std::uint64_t handled_bytes() const { return input_.consumed(); }
  std::uint64_t received_bytes() const { return input_.received(); }

 private:
  enum class State {
    kAwaitingHeader,
    kAwaitingStartOk,
    kAuthenticating,
    kAwaitingTuneOk,
    kAwaitingOpen,
    kOpening,
    kOpen,
    kDraining,   // the client has closed or disconnected, and its earlier methods still run
    kReleasing,  // connection.close-ok waits until the exclusive queues are deleted
    kClosing,    // the broker has sent connection.close
    kClosed,
  };

  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override;
  std::size_t channel_count() const override { return channels_.size(); }
  void describe_channels(v1::SessionDescription& session) const override {
    channels_.describe(session);
  }

  void on_session_event(SessionLink::Event& event);
  bool account_exists() const;
  void on_session_opened();
  void on_session_closed(const v1::Close& close);
  void on_blocked(const v1::RouterFrame& frame);

  /// Returns when the next heartbeat must be sent. Requires that heartbeats are enabled.
  TimePoint heartbeat_due_at() const;
  /// Returns when a silent client is disconnected. Requires that heartbeats are enabled.
  TimePoint input_deadline() const;

  bool wants_input() const;
  /// Returns true if it has handled anything.
  bool read_input();
  bool read_protocol_header();
  void on_frame(const Frame& frame);
  Status on_method(const Method& method);
  void send_tune();
  void log_in();
  void update_secret(std::string token);
  void send_output();
  void on_written(std::size_t bytes);
  void allow_input();
  std::uint64_t unwritten_bytes() const {
    return context_.output.offset() - context_.written_bytes;
  }

  void enter(State state);
  void continue_closing();
  void end_session(const Status& reason);

  Services& services_;
  const std::uint64_t id_;
  const std::shared_ptr<http::Stream> stream_;
  const std::function<void()> on_work_;
  Context context_;
  ChannelTable channels_{context_};
  FrameReader input_;
  Tuning tuning_;
  std::uint16_t proxied_port_ = 0;  // the client's port according to a proxy
  std::string certificate_name_;
  std::function<Status()> verify_certificate_;
  std::set<std::uint32_t> blocked_shards_;

  State state_ = State::kAwaitingHeader;
  TimePoint entered_at_;
  bool authenticated_ = false;
  bool has_opened_ = false;
  bool has_account_ = false;  // false if the cluster had no users at the login
  bool updating_secret_ = false;
  bool disconnected_ = false;
  bool closed_by_client_ = false;
  bool awaits_close_ok_ = false;
  std::uint64_t allowed_ = 0;  // the stream may read this many bytes in total
  TimePoint last_input_at_;
  TimePoint last_output_at_;
};

}  // namespace segue::router::amqp
