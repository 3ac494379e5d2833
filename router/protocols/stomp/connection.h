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
  Connection(const WireServices& services, const tcp::SocketEvent& opened,
             std::function<void()> on_work)
      : SessionConnection(services, context_, context_.output, std::move(on_work)),
        number_(opened.id),
        context_(services, opened, *this) {}

 private:
  bool read_frame() override;
  bool holds_input() const override;
  void on_logged_in() override;
  void on_session_closed(const v1::Close& close) override;
  void on_session_event(SessionLink::Event& event) override;
  void advance() override;
  void write_heartbeat() override;
  void stop_consuming() override { subscriptions_.stop(); }
  void clear() override;
  void write_close(const Status* error) override;
  std::uint64_t memory_bytes() const override;
  void describe_channels(v1::SessionDescription& session) const override;

  /// Returns false if the frame must be repeated once holds_input() is false.
  Result<bool> execute(const Frame& frame);
  Status connect(const Frame& frame);
  Status negotiate_version(const Frame& frame);
  Status negotiate_heartbeats(const Frame& frame);

  const std::uint64_t number_;
  Context context_;
  FrameReader reader_;
  Subscriptions subscriptions_{context_};
  Publisher publisher_{context_, subscriptions_};
  Transactions transactions_{context_, subscriptions_, publisher_};
  std::string heartbeats_;                   // the header for CONNECTED
  std::optional<std::string> last_receipt_;  // of the DISCONNECT
  bool awaits_confirms_ = false;
};

}  // namespace segue::router::stomp
