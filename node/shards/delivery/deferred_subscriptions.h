#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <utility>
#include <vector>

#include "node/base/peer/peer_output.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Keeps postponed subscriptions in their order of arrival, each with the later commands of its
/// consumer. Reactor thread only.
class DeferredSubscriptions {
 public:
  using Commands = std::vector<std::pair<PeerId, v1::ConsumerCommand>>;

  void add(PeerId peer, const v1::ConsumerCommand& subscribe);
  /// If the consumer's subscription is postponed, postpones `command` too and returns true.
  bool handle_command(PeerId peer, const v1::ConsumerCommand& command);
  void on_peer_lost(PeerId peer);
  /// Removes and returns the commands of the consumers whose subscribe command `selects` accepts.
  Commands take(const std::function<bool(PeerId, const v1::ConsumerCommand&)>& selects);

 private:
  std::list<Commands> deferred_;  // each consumer's commands, subscribe first
  std::map<std::pair<PeerId, std::uint64_t>, Commands*> by_consumer_;
};

}  // namespace segue::node
