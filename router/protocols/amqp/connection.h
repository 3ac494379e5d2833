#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "router/protocols/amqp/channel_table.h"
#include "router/protocols/amqp/context.h"
#include "router/protocols/amqp/handshake.h"

namespace segue::router::amqp {

/// One AMQP connection, which is one session. Handles channel 0 and heartbeats.
class Connection final : public WireConnection, private SessionLink::Owner {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, const tcp::SocketEvent& opened, std::function<void()> on_work);

  const BufferedSocket& socket() const override { return context_.socket; }
  void on_socket_event(tcp::SocketEvent& event) override;
  Progress poll() override;
  TimePoint on_timer() override;
  bool awaits_verification() const override {
    return !authenticated_ && state_ >= State::kAuthenticating && state_ < State::kOpen;
  }
  void abort() override;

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

  /// Returns the earliest time at which on_timer() has work. Only poll() can make it earlier.
  TimePoint next_timer() const;
  void check_heartbeats();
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

  void enter(State state);
  void continue_closing();
  void end_session(const Status& reason);

  Services& services_;
  const std::uint64_t id_;
  const std::function<void()> on_work_;
  Context context_;
  ChannelTable channels_{context_};
  Tuning tuning_;
  std::set<std::uint32_t> blocked_shards_;

  State state_ = State::kAwaitingHeader;
  TimePoint entered_at_;
  bool authenticated_ = false;
  bool has_opened_ = false;   // true from connection.open-ok on
  bool has_account_ = false;  // false if the cluster had no users at the login
  bool updating_secret_ = false;
  bool closed_by_client_ = false;
  bool awaits_close_ok_ = false;
  TimePoint last_input_at_;
};

}  // namespace segue::router::amqp
