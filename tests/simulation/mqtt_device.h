#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/cluster.h"
#include "tests/simulation/tcp_connection.h"

namespace segue::simulation {

/// An MQTT 3.1.1 client with a kept session, which follows the rules of QoS 2 exactly. It publishes
/// consecutive numbers, and subscribes to those of all devices. Fails the run if one is missing,
/// repeated or out of order.
class MqttDevice final : public Host {
 public:
  /// The references must outlive this object.
  MqttDevice(World& world, Cluster& cluster, std::string name);

  bool is_subscribed() const { return is_subscribed_; }
  /// Publishes for `duration`, and meanwhile gives up connections at random points.
  void publish_for(Duration duration) { restless_until_ = world_.now() + duration; }
  /// Returns true if the device has no open exchange, and has every message of `sender`.
  bool has_all_of(const MqttDevice& sender) const;
  std::uint64_t published() const { return published_; }

 private:
  struct Exchange {
    std::uint16_t packet_id = 0;
    std::uint64_t number = 0;
    bool is_released = false;
  };

  Duration iterate() override;
  bool is_restless() const { return world_.now() < restless_until_; }
  void connect();
  /// Gives the connection up, which its router may not notice.
  void drop();
  void send(int first_byte, std::string_view body);
  void send(const Exchange& exchange, bool is_repeat);
  void on_packet(int type, std::string_view body);
  void on_connack(std::string_view body);
  void on_publish(std::string_view body);
  /// Passes "SENDER NUMBER" to the application.
  void deliver(const std::string& payload);

  Cluster& cluster_;
  const std::size_t window_ = std::size_t{1} << world_.below(4);
  const std::uint64_t packets_per_drop_ = std::uint64_t{8} << world_.below(6);
  const bool delivers_at_release_ = world_.one_in(2);
  std::shared_ptr<TcpConnection> connection_;
  std::string input_;
  TimePoint restless_until_{};
  TimePoint heard_at_{};
  TimePoint next_action_{};
  bool is_open_ = false;
  bool has_session_ = false;
  bool is_subscribed_ = false;
  std::uint64_t published_ = 0;
  std::list<Exchange> exchanges_;                    // oldest first
  std::map<std::uint16_t, std::string> unreleased_;  // payloads by packet id
  std::map<std::string, std::uint64_t> received_;    // counts by sender
};

}  // namespace segue::simulation
