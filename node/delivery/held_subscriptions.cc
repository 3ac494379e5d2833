#include "node/delivery/held_subscriptions.h"

#include <algorithm>
#include <iterator>
#include <limits>

namespace segue::node {

namespace {

/// Returns the time at which the consumer first subscribed. For a new consumer, returns the maximum
/// value so that it sorts last.
std::int64_t since(const HeldSubscriptions::Commands& commands) {
  const std::int64_t ms = commands.front().second.subscribe().subscribed_ms();
  return ms > 0 ? ms : std::numeric_limits<std::int64_t>::max();
}

}  // namespace

void HeldSubscriptions::add(PeerId peer, const v1::ConsumerCommand& subscribe) {
  positions_[{peer, subscribe.consumer()}] = held_.size();
  held_.push_back({{peer, subscribe}});
}

bool HeldSubscriptions::handle_command(PeerId peer, const v1::ConsumerCommand& command) {
  const auto position = positions_.find({peer, command.consumer()});
  if (position == positions_.end()) return false;
  held_[position->second].emplace_back(peer, command);
  return true;
}

void HeldSubscriptions::on_peer_lost(PeerId peer) {
  resumed_.erase(peer);
  std::erase_if(positions_, [&](const auto& position) {
    if (position.first.first != peer) return false;
    held_[position.second].clear();
    return true;
  });
}

HeldSubscriptions::Commands HeldSubscriptions::extract(ShardId shard) {
  Commands all;
  for (Commands& commands : held_) {
    if (commands.empty()) continue;
    const auto& [peer, subscribe] = commands.front();
    if (!subscribe.has_shard() || subscribe.shard() != shard.value) continue;
    positions_.erase({peer, subscribe.consumer()});
    std::move(commands.begin(), commands.end(), std::back_inserter(all));
    commands.clear();
  }
  return all;
}

HeldSubscriptions::Commands HeldSubscriptions::take_if_over(TimePoint now) {
  Commands all;
  if (!holds() || (resumed_.size() < routers_ && now < until_)) return all;
  routers_ = 0;
  positions_.clear();
  std::erase_if(held_, [](const Commands& commands) { return commands.empty(); });
  std::stable_sort(held_.begin(), held_.end(),
                   [](const Commands& a, const Commands& b) { return since(a) < since(b); });
  for (Commands& commands : std::exchange(held_, {})) {
    std::move(commands.begin(), commands.end(), std::back_inserter(all));
  }
  return all;
}

}  // namespace segue::node
