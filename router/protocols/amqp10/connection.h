#pragma once

#include <cstdint>
#include <functional>
#include <map>

#include "router/protocols/amqp10/session_endpoint.h"
#include "router/rabbitmq/client_info.h"

namespace segue::router::amqp10 {

/// One AMQP 1.0 connection, which is one session of the session core. Handles SASL and the open,
/// begin and close frames, and runs the links.
class Connection final : public SessionConnection {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, const tcp::SocketEvent& opened, std::function<void()> on_work);

 private:
  /// What the connection waits for.
  enum class Stage { kSaslHeader, kSaslInit, kLogin, kAmqpHeader, kOpen, kVhost, kFrames };

  Step read_frame() override;
  bool is_input_paused() const override { return awaits_release_; }
  void on_logged_in() override;
  void on_session_closed(const v1::Close& close) override;
  void on_delivery(DeliveredBatch& batch) override;
  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) override;
  void advance() override;
  TimePoint next_deadline() const override;
  void write_heartbeat() override { context_.output.heartbeat(); }
  void clear() override { sessions_.clear(); }
  void write_close(const Status* error) override;
  std::uint64_t memory_bytes() const override;
  std::size_t channel_count() const override { return sessions_.size(); }
  void describe_channels(v1::SessionDescription& session) const override;

  Step read_protocol_header();
  /// Returns kRetryLater if the frame must wait until a link or a session has closed.
  Result<Step> on_frame(const Frame& frame);
  /// Passes the start of a large frame to its link, if it is a transfer.
  void on_incomplete_frame();
  Status on_sasl_init(const Value& performative);
  Status on_open(const Value& performative);
  Result<Step> on_begin(const Frame& frame);
  void write_open();
  void on_confirm(v1::Confirm& confirm);
  void run_link(LinkId link);

  Context context_;
  std::map<std::uint16_t, SessionEndpoint> sessions_;  // by channel
  rabbitmq::ClientInfo client_;
  Stage stage_ = Stage::kSaslHeader;
  /// True while the next frame reuses the channel or the handle of something that is still closing.
  bool awaits_release_ = false;
  Duration client_timeout_{};  // zero if the client needs no heartbeats
  TimePoint woke_sleepers_at_;
};

}  // namespace segue::router::amqp10
