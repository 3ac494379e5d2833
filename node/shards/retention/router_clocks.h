#pragma once

#include <algorithm>
#include <map>
#include <string>

#include "common/base/clock.h"
#include "node/base/peer/peer_handler.h"
#include "node/shards/retention/absence_clock.h"

namespace segue::node {

/// Measures the absence of clients whose last router is known, with one clock for each router.
/// Unlike AbsenceClock, such a clock stops only while that router, or every router, is unreachable.
/// Reactor thread only.
class RouterClocks {
 public:
  /// A router that is unreachable for `router_absence` is assumed to be dead.
  explicit RouterClocks(Duration router_absence) : router_absence_(router_absence) {}

  /// These two functions require a router that router_of() has returned.
  TimePoint now(const std::string& router) const {
    const Router& state = routers_.at(router);
    return base_ - state.earlier_stops - (std::min(base_, state.stop_end) - state.stop_begin);
  }
  bool stopped(const std::string& router) const {
    return connected_ == 0 || base_ < routers_.at(router).stop_end;
  }
  /// Returns the id of the router whose latest link is `peer`, or "" if there is none.
  std::string router_of(PeerId peer) const {
    const auto found = std::ranges::find(routers_, peer, peer_of);
    return found == routers_.end() ? "" : found->first;
  }

  /// Follows the event loop's time.
  void advance_to(TimePoint loop_now) {
    if (connected_ > 0) base_ += loop_now - loop_now_;
    loop_now_ = loop_now;
  }
  void on_router_up(PeerId peer, const std::string& router) {
    const auto [entry, is_new] = routers_.try_emplace(router);
    entry->second.peer = peer;
    stop(entry->second, is_new ? Duration::zero() : AbsenceClock::kClientReconnectTime);
    ++connected_;
  }
  void on_peer_lost(PeerId peer, LinkEnding ending) {
    const auto found = std::ranges::find(routers_, peer, peer_of);
    if (found == routers_.end()) return;
    stop(found->second, ending == LinkEnding::kLeft ? Duration::zero() : router_absence_);
    --connected_;
  }

 private:
  /// The times are those of `base_`.
  struct Router {
    PeerId peer;
    TimePoint stop_begin{};
    TimePoint stop_end{};
    Duration earlier_stops{};
  };

  static PeerId peer_of(const std::pair<const std::string, Router>& entry) {
    return entry.second.peer;
  }
  /// Ends the router's current stop, and stops its clock for `time` from now on.
  void stop(Router& router, Duration time) const {
    router.earlier_stops += std::min(base_, router.stop_end) - router.stop_begin;
    router.stop_begin = base_;
    router.stop_end = base_ + time;
  }

  const Duration router_absence_;
  std::map<std::string, Router> routers_;
  std::size_t connected_ = 0;
  TimePoint base_{};  // runs while any router is connected
  TimePoint loop_now_{};
};

}  // namespace segue::node
