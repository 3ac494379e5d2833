#include "node/shards/delivery/shard_gate.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "node/base/status_error.h"

namespace segue::node {

v1::Error not_leader_error(std::uint32_t shard) {
  return status_error(Code::kShardUnavailable, "",
                      fmt::format("shard {} is not served by this node", shard));
}

void ShardGate::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  if (identity.kind != v1::PEER_KIND_ROUTER) return;
  routers_[peer] = identity;
  subscriptions_.awaited().on_router_up(peer, identity.id);
}

void ShardGate::on_peer_lost(PeerId peer, LinkEnding ending) {
  const auto of_peer = [&](const auto& entry) { return entry.first.second == peer; };
  std::erase_if(closed_, of_peer);
  std::erase_if(joins_, of_peer);
  const auto router = routers_.extract(peer);
  if (router.empty()) return;
  subscriptions_.awaited().on_router_lost(peer, ending);
  if (ending != LinkEnding::kLeft) subscriptions_.interrupt(peer, std::nullopt, router.mapped().id);
}

void ShardGate::on_resumed(PeerId peer, std::span<const std::uint32_t> pending_shards) {
  const std::set<std::uint32_t> pending(pending_shards.begin(), pending_shards.end());
  // A closed route has returned the router's subscriptions, so they come with STEP_RESUME instead.
  subscriptions_.awaited().on_restored(peer, [&](ShardId shard) {
    return !pending.contains(shard.value) && !closed_.contains({shard, peer});
  });
  subscriptions_.end_waits();
}

// ---- Returning items

bool ShardGate::check_open(PeerId peer, std::uint32_t shard) {
  if (shard >= kMaxShards) return false;
  const Route route{ShardId{static_cast<std::uint16_t>(shard)}, peer};
  if (shards_.find_serving(route.first) == nullptr) closed_.try_emplace(route, 0);
  return !closed_.contains(route);
}

bool ShardGate::admits(PeerId peer, const v1::ConsumerCommand& command) {
  if (!command.has_shard() || check_open(peer, command.shard())) return true;
  return_command(peer, command);
  return false;
}

bool ShardGate::admits(PeerId peer, const v1::PeerSettle& settle) {
  if (!settle.has_shard() || check_open(peer, settle.shard())) return true;
  v1::ConsumerEvent event;
  *event.mutable_returned_settle() = settle;
  output_.consumer_event(peer, std::move(event));
  return false;
}

bool ShardGate::admits(PeerId peer, const v1::QueueRequest& request) {
  if (request.has_attach() && request.shard() < kMaxShards) {
    on_attach({ShardId{static_cast<std::uint16_t>(request.shard())}, peer}, request);
    return false;
  }
  if (!request.has_shard() || check_open(peer, request.shard())) return true;
  return_request(peer, request.request_id(), request.shard());
  return false;
}

void ShardGate::return_command(PeerId peer, const v1::ConsumerCommand& command) {
  v1::ConsumerEvent event;
  *event.mutable_returned_command() = command;
  output_.consumer_event(peer, std::move(event));
}

void ShardGate::return_request(PeerId peer, std::uint64_t request_id, std::uint32_t shard) {
  v1::QueueReply reply;
  reply.set_request_id(request_id);
  reply.set_not_leader(true);
  *reply.mutable_error() = not_leader_error(shard);
  output_.queue_reply(peer, std::move(reply), {});
}

// ---- Joining

void ShardGate::on_attach(const Route& route, const v1::QueueRequest& request) {
  const auto [shard, peer] = route;
  if (request.attach().step() == v1::ShardAttach::STEP_JOIN) {
    if (shards_.find_serving(shard) != nullptr) return join(route, request);
    joins_[route] = request;
  } else if (request.attach().step() == v1::ShardAttach::STEP_RESUME) {
    if (closed_.contains(route)) return;
    subscriptions_.resume(peer, shard);
    subscriptions_.awaited().on_restored(peer, [&](ShardId other) { return other == route.first; });
    subscriptions_.end_waits();
  } else {
    joins_.erase(route);
    v1::QueueReply reply;
    reply.set_request_id(request.request_id());
    output_.queue_reply(peer, std::move(reply), {});
  }
}

std::uint64_t ShardGate::origin_of(const Route& route) {
  const auto closed = closed_.find(route);
  return closed != closed_.end() ? closed->second : routers_[route.second].link_id;
}

void ShardGate::join(const Route& route, const v1::QueueRequest& request) {
  const std::uint64_t origin = origin_of(route);
  closed_.erase(route);
  v1::QueueReply reply;
  reply.set_request_id(request.request_id());
  reply.set_consumers_kept(origin != 0 && origin == request.attach().link_id());
  if (!reply.consumers_kept())
    subscriptions_.interrupt(route.second, route.first, routers_[route.second].id);
  output_.queue_reply(route.second, std::move(reply), {});
}

// ---- Changes of the shard's role

void ShardGate::close(const Route& route, std::uint64_t origin) {
  closed_[route] = origin;
  // A router whose consumers are idle would otherwise never find out that it must join.
  v1::ConsumerCommand prompt;
  prompt.set_shard(route.first.value);
  return_command(route.second, prompt);
}

v1::DeliveryState ShardGate::stop(ShardId shard, const std::vector<Queue*>& queues) {
  for (const Queue* queue : queues) {
    if (!queue->readers) continue;
    for (const WaitingGet& get : queue->readers->gets)
      return_request(get.peer, get.request_id, shard.value);
  }
  v1::DeliveryState state;
  const std::vector<PeerId> peers = handover_.take(shard, queues, state);
  subscriptions_.awaited().move_to(shard, state);
  subscriptions_.recovery().move_to(shard, state);
  for (const PeerId peer : peers) {
    v1::MovedRouter& router = *state.add_routers();
    // Without an id, the next leader makes these consumers absent again.
    if (peer == Consumer::kAbsentPeer) continue;
    router.set_id(routers_[peer].id);
    router.set_incarnation(routers_[peer].incarnation);
    router.set_link_id(origin_of({shard, peer}));
    close({shard, peer}, 0);
  }
  for (const auto& [peer, command] : subscriptions_.extract_deferred(shard)) {
    closed_[{shard, peer}] = 0;
    return_command(peer, command);
  }
  return state;
}

void ShardGate::restore(ShardId shard, const v1::DeliveryState& state) {
  for (const v1::QueueReservation& moved : state.reservations())
    subscriptions_.awaited().reserve(shard, moved);
  std::vector<PeerId> peers;
  for (const v1::MovedRouter& moved : state.routers()) {
    const auto found = std::find_if(routers_.begin(), routers_.end(), [&](const auto& router) {
      return !moved.id().empty() && router.second.id == moved.id() &&
             router.second.incarnation == moved.incarnation();
    });
    // The consumers of an absent router go to an unused peer id, and end with it below.
    peers.push_back(found != routers_.end() ? found->first : PeerId{UINT64_MAX - peers.size()});
    if (found != routers_.end()) close({shard, found->first}, moved.link_id());
  }
  handover_.restore(shard, state, peers);
  for (std::size_t i = 0; i < peers.size(); ++i) {
    if (routers_.contains(peers[i])) continue;
    const std::string& id = state.routers(static_cast<int>(i)).id();
    const bool has_restarted =
        std::ranges::any_of(routers_, [&](const auto& router) { return router.second.id == id; });
    if (!has_restarted) subscriptions_.interrupt(peers[i], shard, id);
    subscriptions_.on_peer_lost(peers[i]);
  }
}

void ShardGate::serve(ShardId shard, const v1::DeliveryState* state) {
  if (state == nullptr || state->awaits_routers()) {
    subscriptions_.awaited().await_all(shard);
    // A router that does not use the shard would otherwise never report that it has no consumers.
    v1::ConsumerEvent report_resumed;
    report_resumed.set_report_resumed(true);
    for (const auto& [peer, router] : routers_) output_.consumer_event(peer, report_resumed);
  }
  if (subscriptions_.awaited().awaits_all(shard)) subscriptions_.recovery().begin(shard, state);
  if (state != nullptr) restore(shard, *state);
  auto waiting = joins_.lower_bound({shard, PeerId{0}});
  for (; waiting != joins_.end() && waiting->first.first == shard;
       waiting = joins_.erase(waiting)) {
    join(waiting->first, waiting->second);
  }
}

}  // namespace segue::node
