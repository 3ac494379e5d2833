#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/client.h"

namespace segue::simulation {

/// A queue on which only one consumer at a time may receive messages.
struct ContestedQueue {
  std::string name;
  bool single_active = false;      // otherwise, its consumers are exclusive
  const Client* holder = nullptr;  // the first client that had the role
};

/// Competes for the role on each contested queue, and never gives a role up. Subscribes as a
/// standby consumer, or keeps asking for an exclusive one. Fails the run if a role changes hands,
/// unless a fault has hit a router or its connections.
class RoleClient final : public Client {
 public:
  /// Always connects to `router`. `queues` must outlive this object.
  RoleClient(World& world, Network& network, Ledger& ledger, const std::string& router,
             std::vector<ContestedQueue>& queues)
      : Client(world, network, ledger, "roles-" + router, router), queues_(queues) {}

  /// Stops publishing.
  void finish() { finishing_ = true; }

 private:
  Duration act() override;
  void on_open() override { subscriptions_.clear(); }
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void subscribe(ContestedQueue& queue);
  /// Publishes a message, whose delivery reveals the active consumer.
  void publish(const ContestedQueue& queue);
  void on_role(ContestedQueue& queue);
  void fail(const ContestedQueue& queue, std::string_view what);

  std::vector<ContestedQueue>& queues_;
  std::map<std::uint64_t, ContestedQueue*> subscriptions_;  // by number, including requested ones
  std::uint64_t last_number_ = 0;
  std::uint64_t last_seq_ = 0;
  bool finishing_ = false;
};

}  // namespace segue::simulation
