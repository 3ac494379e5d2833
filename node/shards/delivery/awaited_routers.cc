#include "node/shards/delivery/awaited_routers.h"

#include <algorithm>

namespace segue::node {

void AwaitedRouters::on_router_up(PeerId peer, const std::string& router) {
  if (connected_.empty()) {
    connections_due_ = clock_.now + kMaxWait;
    for (auto& [shard, wait] : shards_) wait.until = connections_due_;
    for (auto& [key, reservation] : reservations_)
      reservation.until = std::max(reservation.until, connections_due_);
  }
  connected_[peer] = router;
  for (auto& [shard, wait] : shards_) wait.pending.insert(peer);
}

void AwaitedRouters::on_router_lost(PeerId peer, LinkEnding ending) {
  connected_.erase(peer);
  deferred_.erase(peer);
  for (auto& [shard, wait] : shards_) wait.pending.erase(peer);
  // A silent router has had its time already.
  if (ending == LinkEnding::kSilence || ending == LinkEnding::kLeft) return;
  connections_due_ = std::max(connections_due_, clock_.now + kReconnect);
}

void AwaitedRouters::on_router_deferred(PeerId peer, bool deferred) {
  deferred_.erase(peer);
  if (deferred && connected_.contains(peer)) deferred_.insert(peer);
}

void AwaitedRouters::extend_waits(PeerId peer) {
  const TimePoint until = clock_.now + kReservation;
  for (auto& [shard, wait] : shards_) {
    if (wait.pending.contains(peer)) wait.until = std::max(wait.until, until);
  }
  for (auto& [key, reservation] : reservations_) {
    if (key.second == connected_.at(peer)) reservation.until = std::max(reservation.until, until);
  }
}

bool AwaitedRouters::expects_connection() const {
  return connected_.size() < routers_ && (connected_.empty() || clock_.now < connections_due_);
}

void AwaitedRouters::await_all(ShardId shard) {
  if (connected_.empty() && !expects_connection()) return;
  ShardWait& wait = shards_[shard] = {clock_.now + kMaxWait};
  for (const auto& [peer, router] : connected_) wait.pending.insert(peer);
}

void AwaitedRouters::reserve(ShardId shard, QueueId queue, const std::string& router,
                             bool has_role) {
  Reservation& reservation = reservations_[{queue, router}];
  reservation = {shard, std::max(connections_due_, clock_.now + kReservation),
                 reservation.has_role || has_role};
}

void AwaitedRouters::reserve(ShardId shard, const v1::QueueReservation& reservation) {
  const QueueId queue{reservation.queue_id()};
  if (reservation.claim_ms() == 0)
    return reserve(shard, queue, reservation.router(), reservation.has_role());
  reservations_.try_emplace({queue, reservation.router()}, shard,
                            clock_.now + std::chrono::milliseconds(reservation.claim_ms()),
                            reservation.has_role(), reservation.admits_standbys(),
                            /*is_claim=*/true);
}

std::string AwaitedRouters::router_of(PeerId peer) const {
  const auto found = connected_.find(peer);
  return found == connected_.end() ? std::string() : found->second;
}

void AwaitedRouters::on_restored(PeerId peer, const std::function<bool(ShardId)>& covers) {
  const auto router = connected_.find(peer);
  if (router == connected_.end()) return;
  for (auto& [shard, wait] : shards_) {
    if (covers(shard)) wait.pending.erase(peer);
  }
  has_ended_ |= std::erase_if(reservations_, [&](const auto& entry) {
                  return entry.first.second == router->second && covers(entry.second.shard);
                }) > 0;
}

bool AwaitedRouters::end_waits() {
  if (connected_.empty()) return false;
  for (const PeerId peer : deferred_) extend_waits(peer);
  const auto is_due = [this](const auto& entry) { return clock_.now >= entry.second.until; };
  const auto is_over = [&](const auto& entry) {
    return is_due(entry) || (entry.second.pending.empty() && !expects_connection());
  };
  const std::size_t ended = std::erase_if(shards_, is_over) + std::erase_if(reservations_, is_due);
  return std::exchange(has_ended_, false) || ended > 0;
}

void AwaitedRouters::move_to(ShardId shard, v1::DeliveryState& state) {
  state.set_awaits_routers(shards_.erase(shard) > 0);
  std::erase_if(reservations_, [&](const auto& entry) {
    if (entry.second.shard != shard) return false;
    *state.add_reservations() = describe(entry.first.first, entry.first.second);
    return true;
  });
}

v1::QueueReservation AwaitedRouters::describe(QueueId queue, const std::string& id) const {
  const Reservation& reservation = reservations_.at({queue, id});
  v1::QueueReservation described;
  described.set_queue_id(queue.value);
  described.set_router(id);
  described.set_has_role(reservation.has_role);
  described.set_admits_standbys(reservation.admits_standbys);
  if (reservation.is_claim) {
    const auto left_ms = (reservation.until - clock_.now) / std::chrono::milliseconds(1);
    described.set_claim_ms(static_cast<std::uint32_t>(std::max<std::int64_t>(left_ms, 1)));
  }
  return described;
}

bool AwaitedRouters::has_reservation(QueueId queue,
                                     const std::function<bool(const Reservation&)>& counts) const {
  for (auto at = reservations_.lower_bound({queue, ""});
       at != reservations_.end() && at->first.first == queue; ++at) {
    if (counts(at->second)) return true;
  }
  return false;
}

}  // namespace segue::node
