#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "router/protocols/mqtt/client_ids.h"
#include "router/protocols/mqtt/deliveries.h"
#include "router/protocols/mqtt/handshake.h"
#include "router/protocols/mqtt/publisher.h"
#include "router/protocols/mqtt/subscriber.h"
#include "router/protocols/mqtt/wills.h"

namespace segue::router::mqtt {

/// One MQTT connection. Runs the handshake, and passes each packet to the part that handles it.
class Connection final : public SessionConnection, private ClientIds::Holder {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, ClientIds& client_ids, Wills& wills,
             const tcp::SocketEvent& opened, std::function<void()> on_work);

 private:
  /// The progress of the handshake.
  enum class Stage {
    kAwaitingConnect,
    kLoggingIn,
    kClaimingId,
    kAwaitingPredecessor,  // an earlier connection with the same client id is closing
    kOpeningSession,
    kOpen,
  };

  void on_logged_in() override { stage_ = Stage::kClaimingId; }
  void on_session_closed(const v1::Close& close) override;
  void on_delivery(DeliveredBatch& batch) override { deliveries_.add(std::move(batch)); }
  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) override;
  void resume() override;
  bool holds_input() const override;
  Step read_frame() override;
  void advance() override;
  Step drain() override;
  void write_close(const Status* error) override;
  void clear() override;
  TimePoint next_deadline() const override;
  void on_silence() override;
  std::uint64_t memory_bytes() const override;

  const Client& client() const override { return context_.client; }
  void displace(const v1::ClientIdClaim* claim) override;
  bool is_displaced() const override { return displaced_; }
  void on_id_released() override { wake(); }

  /// Sets `step` to kRetryLater if the packet must be passed again after the pending request.
  Violation on_packet(const Packet& packet, Step& step);
  Violation on_connect(const Packet& packet);
  Violation on_disconnect(const Ack& packet);
  void on_consumer_cancelled(const v1::ConsumerCancelled& notice);

  // The steps after the login, in order.
  void claim_client_id();
  void open_session();
  void accept(const v1::MqttSessionRecord& record);

  /// Returns true if no publish, request or settlement is under way.
  bool is_idle() const;

  ClientIds& client_ids_;
  Wills& wills_;
  Context context_;
  SessionRecord record_;
  SessionQueue queue_{context_};
  SubscriptionTable subscriptions_;
  RetainedReader retained_{context_};
  InFlight in_flight_{context_, record_};
  Deliveries deliveries_{context_, {queue_, subscriptions_, retained_, in_flight_, record_}};
  Subscriber subscriber_{context_, queue_, subscriptions_, retained_};
  Publisher publisher_{context_, record_, subscriptions_};
  Terms terms_;
  std::unique_ptr<Will> will_;

  Stage stage_ = Stage::kAwaitingConnect;
  TimePoint predecessor_deadline_;
  bool displaced_ = false;
  bool is_storing_session_ = false;  // the last step of drain()
};

}  // namespace segue::router::mqtt
