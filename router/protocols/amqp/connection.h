#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>

#include "router/protocols/amqp/channel_table.h"
#include "router/protocols/amqp/context.h"
#include "router/protocols/amqp/handshake.h"

namespace segue::router::amqp {

/// One AMQP connection, which is one session. Handles channel 0, and runs the channels.
class Connection final : public SessionConnection {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, const tcp::SocketEvent& opened, std::function<void()> on_work);

  /// Passes a client that asks for AMQP 1.0 on to that protocol.
  Progress poll() override;

 private:
  /// The progress of the handshake.
  enum class Stage {
    kAwaitingHeader,
    kAwaitingStartOk,
    kAuthenticating,
    kAwaitingTuneOk,
    kAwaitingOpen,
    kOpening,
    kOpen,
  };

  void on_logged_in() override;
  void on_session_closed(const v1::Close& close) override;
  void on_delivery(DeliveredBatch& batch) override { channels_.on_delivery(batch); }
  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) override;
  bool is_input_paused() const override;
  Step read_frame() override;
  void advance() override;
  Step drain() override;
  void write_close(const Status* error) override;
  bool awaits_close_reply() const override { return awaits_close_ok_; }
  void clear() override { channels_.clear(); }
  TimePoint next_deadline() const override;
  void on_abort() override;
  bool may_defer_settlements() const override {
    return is_input_paused() || channels_.may_defer_settlements();
  }
  void write_heartbeat() override { context_.output.heartbeat(); }
  void on_silence() override;
  std::uint64_t memory_bytes() const override;
  std::size_t channel_count() const override { return channels_.size(); }
  void describe_channels(v1::SessionDescription& session) const override {
    channels_.describe(session);
  }

  /// Returns why the router cannot take a login now.
  Status check_ready() const;
  Step read_protocol_header();
  void on_frame(const Frame& frame);
  Status on_method(const Method& method);
  Status on_start_ok(const Method& method);
  Status on_tune_ok(const Method& method);
  Status on_open(const Method& method);
  void send_tune();
  /// Starts the second login. Requires that the first has succeeded.
  Status open_vhost();
  void update_secret(std::string token);
  bool account_exists() const;
  void on_blocked(const v1::RouterFrame& frame);

  Context context_;
  /// When the connection stops waiting for the router's first catalog.
  const TimePoint start_due_at_;
  ChannelTable channels_{context_};
  Tuning tuning_;
  std::set<std::uint32_t> blocked_shards_;

  Stage stage_ = Stage::kAwaitingHeader;
  /// When connection.tune is sent even if the password has not been checked yet.
  TimePoint tune_due_at_ = TimePoint::max();
  bool authenticated_ = false;
  bool has_account_ = false;  // false if the cluster had no users at the login
  bool updating_secret_ = false;
  bool closes_silently_ = false;  // a failure closes the socket without connection.close
  bool awaits_close_ok_ = false;
};

}  // namespace segue::router::amqp
