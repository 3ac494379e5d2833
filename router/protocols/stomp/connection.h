#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "router/protocols/stomp/transactions.h"

namespace segue::router::stomp {

/// One STOMP client. Logs it in, and carries out its frames one after the other. Not thread-safe.
class Connection final : public SessionConnection {
 public:
  /// See WireProtocol::accept().
  Connection(const WireServices& services, const tcp::SocketEvent& opened,
             std::function<void()> on_work);

 private:
  Step read_frame() override;
  bool is_input_paused() const override;
  void on_logged_in() override;
  void on_session_closed(const v1::Close& close) override;
  void on_delivery(DeliveredBatch& batch) override { subscriptions_.on_delivery(batch); }
  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) override;
  void advance() override;
  void write_heartbeat() override;
  void clear() override;
  void write_close(const Status* error) override;
  std::uint64_t memory_bytes() const override;
  void describe_channels(v1::SessionDescription& session) const override;

  /// Returns kRetryLater if the frame must be repeated once is_input_paused() is false.
  Result<Step> execute(const Frame& frame);
  Status connect(const Frame& frame);
  Status negotiate_version(const Frame& frame);
  Status negotiate_heartbeats(const Frame& frame);

  Context context_;
  FrameReader reader_;
  Subscriptions subscriptions_{context_};
  Publisher publisher_{context_, subscriptions_};
  Transactions transactions_{context_, subscriptions_, publisher_};
  /// The negotiated heartbeat intervals. Zero means none.
  std::chrono::milliseconds output_interval_{};
  std::chrono::milliseconds input_interval_{};
  std::optional<std::string> last_receipt_;  // of the DISCONNECT
  bool awaits_confirms_ = false;
  bool awaits_order_ = false;  // see PublishOrder
};

}  // namespace segue::router::stomp
