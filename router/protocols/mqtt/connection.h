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

/// One MQTT connection. Passes each packet to the part that handles it, and runs the handshake, the
/// keep-alive timer and the steps of closing.
class Connection final : public WireConnection,
                         private SessionLink::Owner,
                         private ClientIds::Holder {
 public:
  /// See WireProtocol::accept().
  Connection(Services& services, ClientIds& client_ids, Wills& wills,
             const tcp::SocketEvent& opened, std::function<void()> on_work);

  const BufferedSocket& socket() const override { return context_.socket; }
  void on_socket_event(tcp::SocketEvent& event) override;
  Progress poll() override;
  TimePoint on_timer() override;
  bool awaits_verification() const override { return state_ == State::kAuthenticating; }
  void abort() override;

 private:
  enum class State {
    kAwaitingConnect,
    kAuthenticating,
    kAwaitingPredecessor,  // an earlier connection with the same client id is closing
    kOpeningSession,
    kOpen,
    kDraining,   // no more packets are read, and the earlier ones are still carried out
    kReleasing,  // the session is being stored or deleted
    kClosed,
  };

  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override;
  const Client& client() const override { return context_.client; }
  void displace(const v1::ClientIdClaim* claim) override;
  bool is_displaced() const override { return displaced_; }
  void on_id_released() override { wake(); }

  void on_session_event(SessionLink::Event& event);
  /// Claims the client id once the session core has accepted the login.
  void finish_login();
  void on_session_closed(const v1::Close& close);
  void on_consumer_cancelled(const v1::ConsumerCancelled& notice);
  void open_session();
  void accept(const v1::MqttSessionRecord& record);

  bool wants_input() const;
  /// Returns true if it has handled anything.
  bool read_input();
  /// Sets `repeat` if the packet must be passed again later.
  Violation on_packet(const Packet& packet, bool& repeat);
  Violation on_connect(const Packet& packet);
  Violation on_disconnect(const Ack& packet);

  /// Returns the earliest time at which on_timer() has work. Only poll() can make it earlier.
  TimePoint next_timer() const;
  TimePoint input_deadline() const;

  void enter(State state);
  bool is_drained() const;
  void continue_closing();
  void close_socket();

  ClientIds& client_ids_;
  Wills& wills_;
  const std::uint64_t number_;
  const std::function<void()> on_work_;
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

  State state_ = State::kAwaitingConnect;
  TimePoint entered_at_;
  TimePoint last_input_at_;
  bool logged_in_ = false;
  bool accepted_ = false;  // true from the successful CONNACK on
  bool displaced_ = false;
  bool closed_by_client_ = false;
  bool socket_closed_ = false;
};

}  // namespace segue::router::mqtt
