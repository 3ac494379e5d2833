#include "node/shards/delivery/deferred_subscriptions.h"

#include <algorithm>
#include <iterator>

namespace segue::node {

void DeferredSubscriptions::add(PeerId peer, const v1::ConsumerCommand& subscribe) {
  by_consumer_[{peer, subscribe.consumer()}] = &deferred_.emplace_back(Commands{{peer, subscribe}});
}

bool DeferredSubscriptions::handle_command(PeerId peer, const v1::ConsumerCommand& command) {
  const auto found = by_consumer_.find({peer, command.consumer()});
  if (found == by_consumer_.end()) return false;
  found->second->emplace_back(peer, command);
  return true;
}

void DeferredSubscriptions::on_peer_lost(PeerId peer) {
  take([peer](PeerId sender, const v1::ConsumerCommand&) { return sender == peer; });
}

DeferredSubscriptions::Commands DeferredSubscriptions::take(
    const std::function<bool(PeerId, const v1::ConsumerCommand&)>& selects) {
  Commands all;
  deferred_.remove_if([&](Commands& commands) {
    const auto& [peer, subscribe] = commands.front();
    if (!selects(peer, subscribe)) return false;
    by_consumer_.erase({peer, subscribe.consumer()});
    std::ranges::move(commands, std::back_inserter(all));
    return true;
  });
  return all;
}

}  // namespace segue::node
