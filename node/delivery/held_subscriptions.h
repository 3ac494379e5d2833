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

/// Preserves the order of subscriptions across a node restart. Otherwise an exclusive or single
/// active consumer could lose its queue just because its router reconnected last.
///
/// Subscriptions are postponed until all routers have restored their consumers, or until
/// kMaxHoldTime passes. They are then released in their original order. Reactor thread only.
class HeldSubscriptions {
 public:
  /// The longest time that subscriptions wait for the routers to reconnect. It is longer than a
  /// router's maximum reconnect backoff.
  static constexpr Duration kMaxHoldTime = std::chrono::seconds(5);

  /// `routers` is the number of routers in the cluster.
  explicit HeldSubscriptions(std::size_t routers) : routers_(routers) {}

  /// Changes the number of routers to wait for, unless the wait is over. Requires at least one.
  void expect_routers(std::size_t routers) {
    if (holds()) routers_ = routers;
  }
  /// Starts the period during which subscriptions wait for the routers to reconnect.
  void start(TimePoint now) { until_ = now + kMaxHoldTime; }
  /// Returns true while subscriptions must wait for the routers to reconnect.
  bool holds() const { return routers_ > 0; }
  /// Postpones a subscribe command until take_if_over() returns it.
  void add(PeerId peer, const v1::ConsumerCommand& subscribe);
  /// If the consumer's subscription is postponed, postpones `command` too and returns true.
  bool handle_command(PeerId peer, const v1::ConsumerCommand& command);
  /// Records that the router has restored all its consumers.
  void on_resumed(PeerId peer) { resumed_.insert(peer); }
  void on_peer_lost(PeerId peer);

  using Commands = std::vector<std::pair<PeerId, v1::ConsumerCommand>>;
  /// Ends the wait if all routers have restored their consumers, or if kMaxHoldTime has passed.
  /// Returns the postponed commands, or an empty list if the wait continues.
  Commands take_if_over(TimePoint now);
  /// Removes and returns the postponed commands for one shard.
  Commands extract(ShardId shard);

 private:
  std::size_t routers_;  // number of routers to wait for; 0 once the wait is over
  TimePoint until_{};
  std::set<PeerId> resumed_;
  /// Each consumer's postponed commands, subscribe first. Emptied if its router disconnects.
  std::vector<Commands> held_;
  /// Maps (router, consumer number) to that consumer's index in `held_`.
  std::map<std::pair<PeerId, std::uint64_t>, std::size_t> positions_;
};

}  // namespace segue::node
