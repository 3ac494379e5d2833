#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "router/protocols/mqtt/client_ids.h"
#include "router/protocols/mqtt/delivery/deliveries.h"
#include "router/protocols/mqtt/delivery/subscriber.h"
#include "router/protocols/mqtt/handshake.h"
#include "router/protocols/mqtt/pings.h"
#include "router/protocols/mqtt/publish/publisher.h"

namespace segue::router::mqtt {

/// One MQTT connection. Runs the handshake, and passes each packet to the part that handles it.
class Connection final : public SessionConnection, private ClientIds::Claimant {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, ClientIds& client_ids, const tcp::SocketEvent& opened,
             std::function<void()> on_work);

 private:
  /// The progress of the handshake.
  enum class Stage {
    kAwaitingConnect,
    kLoggingIn,
    kClaimingId,
    kAwaitingRouters,      // they close the earlier connections with the same client id
    kAwaitingPredecessor,  // such a connection of this router is closing
    kOpeningSession,
    kOpen,
  };

  void on_logged_in() override { stage_ = Stage::kClaimingId; }
  void on_session_closed(const v1::Close& close) override;
  void on_delivery(DeliveredBatch& batch) override { deliveries_.add(std::move(batch)); }
  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) override;
  bool has_unwritten_deliveries() const override { return !deliveries_.empty(); }
  void resume() override;
  bool is_input_paused() const override;
  Step read_frame() override;
  void advance() override;
  Step drain() override;
  void write_close(const Status* error) override;
  void clear() override;
  TimePoint next_deadline() const override;
  void on_silence() override;
  bool is_admitted() const override { return context_.accepted; }
  std::uint64_t memory_bytes() const override;
  void describe_mqtt(v1::MqttConnection& description) const override;

  const Client& client() const override { return context_.client; }
  void displace(const v1::ClientIdClaim* claim) override;
  bool awaits_routers() const override { return stage_ == Stage::kAwaitingRouters; }
  void on_announced(Takeover result) override;
  void on_id_released() override { wake(); }

  /// Sets `step` to kRetryLater if the packet must be passed again after the pending request.
  Violation on_packet(const Packet& packet, Step& step);
  /// Passes on the SUBSCRIBE or UNSUBSCRIBE packets that follow one of the same `type`.
  void join_packets(Type type);
  Violation on_connect(const Packet& packet);
  Violation on_disconnect(const Ack& packet);
  void on_consumer_cancelled(const v1::ConsumerCancelled& notice);

  // The steps after the login, in order.
  void claim_client_id();
  void read_will();
  void await_predecessors();
  void open_session();
  void accept(const v1::MqttSessionRecord& record);

  /// Closes a displaced connection once it has handled the packets that its client has sent.
  void finish_displacement();
  /// Returns true if no publish, request or settlement is under way.
  bool is_idle() const;

  ClientIds& client_ids_;
  Context context_;
  SessionRecord record_;
  SessionQueue queue_{context_};
  SubscriptionTable subscriptions_;
  RetainedReader retained_{context_, subscriptions_};
  Backlog backlog_{context_, queue_};
  InFlight in_flight_{context_, record_};
  Deliveries deliveries_{context_,
                         {queue_, subscriptions_, retained_, backlog_, in_flight_, record_}};
  Subscriber subscriber_{context_, queue_, subscriptions_, retained_, backlog_};
  Publisher publisher_{context_, record_, subscriptions_};
  Pings pings_{context_};
  Terms terms_;
  /// The body of a CONNECT with a will, until the login has ended. Only then is `will_` converted.
  std::string connect_body_;
  std::unique_ptr<Will> will_;

  Stage stage_ = Stage::kAwaitingConnect;
  TimePoint takeover_deadline_;
  TimePoint last_packet_at_;  // when a packet, or a part of one, was last read
  /// The deadline for reading packets, which is set once a newer connection has the client id.
  /// max() means that this connection reads all its remaining packets.
  std::optional<TimePoint> displaced_deadline_;
  bool lacks_credentials_ = false;
  bool is_storing_session_ = false;  // the last step of drain()
};

}  // namespace segue::router::mqtt
