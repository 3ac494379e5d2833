#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "node/peer/peer_output.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// After a start of the node the routers bring back who consumed before, one router sooner than the
/// other. So that nobody's place is taken meanwhile, subscriptions wait here until all of them
/// have, or for kLongest; then they go on in the order in which they were first made. Reactor's
/// thread.
class HeldSubscriptions {
 public:
  /// Longer than a router's pause between two attempts to connect.
  static constexpr Duration kLongest = std::chrono::seconds(5);

  /// `routers`: how many there are.
  explicit HeldSubscriptions(std::size_t routers) : routers_(routers) {}

  /// The node starts.
  void start(TimePoint now) { until_ = now + kLongest; }
  /// Whether subscriptions still have to wait.
  bool holds() const { return routers_ > 0; }
  /// A subscription that has to wait.
  void add(PeerId peer, const v1::ConsumerCommand& subscribe);
  /// Takes what is said of a consumer that waits; false if none does.
  bool follow(PeerId peer, const v1::ConsumerCommand& command);
  /// The router has brought back all that consumed before.
  void on_resumed(PeerId peer) { resumed_.insert(peer); }
  void on_peer_lost(PeerId peer);

  using Commands = std::vector<std::pair<PeerId, v1::ConsumerCommand>>;
  /// When nobody has to wait any more, what did; from then on nobody does.
  Commands take_if_over(TimePoint now);

 private:
  std::size_t routers_;  // 0: it is over
  TimePoint until_{};
  std::set<PeerId> resumed_;
  std::vector<Commands> held_;  // each a consumer's, the subscription first; empty: it is gone
  std::map<std::pair<PeerId, std::uint64_t>, std::size_t> places_;  // there, by consumer
};

}  // namespace segue::node
