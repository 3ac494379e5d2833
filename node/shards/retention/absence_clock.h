#pragma once

#include <chrono>
#include <cstddef>
#include <set>

#include "common/base/clock.h"
#include "node/base/peer/peer_output.h"

namespace segue::node {

/// Measures the time that counts as a client's absence, after which temporary queues are deleted.
///
/// The clock stops while a router is unreachable, because the node cannot see that router's
/// clients. If other routers are connected, the node eventually assumes that the router is dead.
/// Without any router, the node itself is cut off and waits indefinitely. Reactor thread only.
class AbsenceClock {
 public:
  /// A router that was paused or restarted is back this long before its clients are.
  static constexpr Duration kClientReconnectTime = std::chrono::seconds(5);

  /// `routers` is the number of routers in the cluster. One that is unreachable for
  /// `router_absence` is assumed to be dead.
  AbsenceClock(std::size_t routers, Duration router_absence)
      : routers_(routers), router_absence_(router_absence) {}

  TimePoint now() const { return now_; }
  bool stopped() const {
    if (loop_now_ < clients_back_at_) return true;
    return connected_.size() < routers_ && (connected_.empty() || loop_now_ < give_up_at_);
  }

  void expect_routers(std::size_t routers) { routers_ = routers; }
  /// Follows the event loop's time.
  void advance_to(TimePoint loop_now) {
    if (!stopped()) now_ += loop_now - loop_now_;
    loop_now_ = loop_now;
  }
  /// Records that a router has connected and restored its consumers.
  void on_router_resumed(PeerId peer) {
    if (connected_.contains(peer)) return;
    if (connected_.empty()) give_up_at_ = loop_now_ + router_absence_;
    if (lost_any_) clients_back_at_ = loop_now_ + kClientReconnectTime;
    connected_.insert(peer);
  }
  void on_peer_lost(PeerId peer) {
    if (connected_.erase(peer) == 0) return;
    give_up_at_ = loop_now_ + router_absence_;
    lost_any_ = true;
  }

 private:
  std::size_t routers_;
  const Duration router_absence_;
  std::set<PeerId> connected_;
  bool lost_any_ = false;
  TimePoint now_{};
  // These are times on the event loop's clock.
  TimePoint loop_now_{};
  TimePoint give_up_at_{};
  TimePoint clients_back_at_{};
};

}  // namespace segue::node
