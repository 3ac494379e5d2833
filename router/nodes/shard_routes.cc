#include "router/nodes/shard_routes.h"

#include <fmt/format.h>

#include <utility>

#include "router/base/errors.h"

namespace segue::router {

namespace {

// A ShardAttach request needs no table of pending requests, because its reply repeats the request
// id, and the id describes the request:
//
//   bit 63       always set, which distinguishes it from the ids that NodeRequests counts up
//   bits 16-62   the step
//   bits 0-15    the shard
//
// The id is unique, because at most one request per step and shard is unanswered on a link.
constexpr std::uint64_t kAttachBit = 1ull << 63;
constexpr int kShardBits = 16;

std::uint64_t attach_id(v1::ShardAttach::Step step, ShardId shard) {
  return kAttachBit | static_cast<std::uint64_t>(step) << kShardBits | shard.value;
}

bool is_attach_id(std::uint64_t request_id) {
  return (request_id & kAttachBit) != 0;
}

std::uint64_t shard_of_attach_id(std::uint64_t request_id) {
  return request_id & ((1 << kShardBits) - 1);
}

}  // namespace

std::string ShardRoute::problem() const {
  if (node == nullptr) {
    return fmt::format("node {} is not known to this router", in_quotes(node_id));
  }
  const std::string announced = leaders->problem(shard);
  if (!node->up) return node->unreachable() + (announced.empty() ? "" : "; " + announced);
  if (!announced.empty())
    return fmt::format("node {} is not serving the shard: {}", node_id, announced);
  return fmt::format(
      "node {} is not serving the shard, probably for a change of leader; if this lasts, check its "
      "log",
      node_id);
}

const ShardRoute& ShardRoutes::of(ShardId shard) {
  const auto [found, added] = routes_.try_emplace(shard);
  Entry& route = found->second;
  if (added) {
    route.shard = shard;
    route.leaders = &leaders_;
    const ShardLeader leader = leaders_.of(shard);
    route.node_id = leader.node;
    route.node = nodes_.find(route.node_id);
    route.epoch = leader.epoch;
  }
  return route;
}

ShardRoutes::Entry* ShardRoutes::find(const Node& node, std::uint64_t shard) {
  const auto found = routes_.find(ShardId(static_cast<std::uint16_t>(shard)));
  return found != routes_.end() && found->second.node == &node ? &found->second : nullptr;
}

std::vector<ShardId> ShardRoutes::not_open_to(const Node& node) const {
  std::vector<ShardId> shards;
  for (const auto& [shard, route] : routes_) {
    if (route.node != &node || route.paused()) shards.push_back(shard);
  }
  return shards;
}

// ---- consumer commands and settles

void ShardRoutes::send(const ShardRoute& route, v1::ConsumerCommand command,
                       CatalogIndex required_index) {
  command.set_shard(route.shard.value);
  if (route.usable())
    return route.node->outbox.consumer_command(std::move(command), required_index);
  Entry& entry = routes_.at(route.shard);
  defer(entry, entry.deferred, std::move(command));
}

void ShardRoutes::send(const ShardRoute& route, v1::PeerSettle settle, std::uint64_t max_waiting) {
  settle.set_shard(route.shard.value);
  if (route.usable()) return route.node->outbox.settle(std::move(settle), max_waiting);
  Entry& entry = routes_.at(route.shard);
  defer(entry, entry.deferred, std::move(settle));
}

bool ShardRoutes::take_returned(const Node& node, const v1::ConsumerEvent& event) {
  const auto take = [&](const auto& item) {
    if (Entry* route = find(node, item.shard())) {
      on_not_leader(*route);
      defer(*route, route->returned, item);
    }
    return true;
  };
  if (event.has_returned_command()) return take(event.returned_command());
  return event.has_returned_settle() && take(event.returned_settle());
}

void ShardRoutes::defer(Entry& route, std::vector<Item>& items, Item item) {
  if (!route.paused() || route.link_id == 0) return;
  const std::uint64_t bytes =
      sizeof item + std::visit([](const auto& one) { return one.SpaceUsedLong(); }, item);
  route.deferred_bytes += bytes;
  deferred_bytes_ += bytes;
  items.push_back(std::move(item));
  if (deferred_bytes_ <= max_deferred_bytes_) return;
  clear_deferred(route);
  route.link_id = 0;
}

void ShardRoutes::clear_deferred(Entry& route) {
  deferred_bytes_ -= std::exchange(route.deferred_bytes, 0);
  route.returned = std::vector<Item>();
  route.deferred = std::vector<Item>();
}

// ---- changing the leader

void ShardRoutes::pause(Entry& route, ShardRoute::Phase phase) {
  if (!route.paused()) {
    route.paused_at = time_.now;
    route.link_id = route.usable() ? route.node->hello.link_id() : 0;
  }
  route.phase = phase;
}

void ShardRoutes::request(const Entry& route, v1::ShardAttach::Step step) {
  v1::QueueRequest query;
  query.set_request_id(attach_id(step, route.shard));
  query.set_shard(route.shard.value);
  query.mutable_attach()->set_step(step);
  query.mutable_attach()->set_link_id(route.link_id);
  route.node->outbox.queue_request(std::move(query), {});
}

void ShardRoutes::on_not_leader(const ShardRoute& route) {
  if (route.paused()) return;
  Entry& entry = routes_.at(route.shard);
  pause(entry, ShardRoute::Phase::kJoining);
  request(entry, v1::ShardAttach::STEP_JOIN);
}

void ShardRoutes::follow_leaders() {
  for (auto& [shard, route] : routes_) {
    const auto [id, epoch] = leaders_.of(shard);
    const Node* leader = nodes_.find(id);
    if (leader == nullptr || route.phase == ShardRoute::Phase::kLeaving) continue;
    if (leader == route.node && epoch == route.epoch) continue;
    if (route.leadership().first_step(route.node, leader) == v1::ShardAttach::STEP_JOIN) {
      route.epoch = epoch;
      if (leader->up) on_not_leader(route);
      continue;
    }
    pause(route, ShardRoute::Phase::kLeaving);
    route.left_at = time_.now;
    if (route.node != nullptr && route.node->up) {
      request(route, v1::ShardAttach::STEP_LEAVE);
    } else {
      switch_node(route);
    }
  }
}

void ShardRoutes::on_tick() {
  for (const auto& [shard, route] : routes_) {
    if (route.phase != ShardRoute::Phase::kLeaving) continue;
    const auto deadline = route.leadership().former_leader_deadline(*route.node, route.left_at);
    if (!deadline || time_.now < *deadline) continue;
    route.node->channel->reset(Status(
        Code::kShardUnavailable,
        fmt::format("it does not answer, and has lost shard {} to another node", shard.value)));
  }
}

void ShardRoutes::switch_node(Entry& route) {
  const auto [id, epoch] = leaders_.of(route.shard);
  if (Node* leader = nodes_.find(id)) {
    route.node = leader;
    route.node_id = leader->id;
    route.epoch = epoch;
  }
  route.phase = ShardRoute::Phase::kJoining;
  listener_.on_route_switched(route);
  if (route.node->up) return request(route, v1::ShardAttach::STEP_JOIN);
  clear_deferred(route);
  route.link_id = 0;
  listener_.on_consumers_lost(route);
}

bool ShardRoutes::take_reply(const Node& node, const v1::QueueReply& reply) {
  if (!is_attach_id(reply.request_id())) return false;
  Entry* route = find(node, shard_of_attach_id(reply.request_id()));
  // The consumers of an expired link must end with it, because they have missed deliveries.
  if (route == nullptr || !route->paused() || node.link_expired) return true;
  if (reply.request_id() == attach_id(v1::ShardAttach::STEP_JOIN, route->shard)) {
    on_joined(*route, reply.consumers_kept());
  } else if (route->phase == ShardRoute::Phase::kLeaving) {
    switch_node(*route);
  }
  return true;
}

void ShardRoutes::on_joined(Entry& route, bool consumers_kept) {
  const bool staying = route.phase == ShardRoute::Phase::kJoining;
  if (consumers_kept && route.link_id == 0) {
    // The consumers were given up after the request was sent, so the node must drop them too.
    if (staying) request(route, v1::ShardAttach::STEP_JOIN);
    return;
  }
  route.link_id = route.node->hello.link_id();
  if (!consumers_kept) clear_deferred(route);
  if (staying) route.phase = ShardRoute::Phase::kOpen;
  if (!consumers_kept) listener_.on_consumers_lost(route);
  if (staying) open(route);
}

void ShardRoutes::open(Entry& route) {
  for (std::vector<Item>* items : {&route.returned, &route.deferred}) {
    for (Item& item : *items) {
      if (auto* command = std::get_if<v1::ConsumerCommand>(&item)) {
        const CatalogIndex required = command->has_subscribe() ? catalog_.index() : CatalogIndex();
        send(route, std::move(*command), required);
      } else {
        send(route, std::move(std::get<v1::PeerSettle>(item)));
      }
    }
  }
  clear_deferred(route);
  request(route, v1::ShardAttach::STEP_RESUME);
  listener_.on_route_opened(route);
}

void ShardRoutes::on_node_up(Node& node) {
  for (const auto& [shard, route] : routes_) {
    if (route.node == &node && route.paused()) request(route, v1::ShardAttach::STEP_JOIN);
  }
  // Routes may be waiting for this node: it may have been unknown when the catalog named it, and
  // its hello may announce new shards.
  follow_leaders();
}

void ShardRoutes::on_node_down(const Node& node) {
  for (auto& [shard, route] : routes_) {
    if (route.node != &node) continue;
    clear_deferred(route);
    route.link_id = 0;
    if (route.phase == ShardRoute::Phase::kLeaving) switch_node(route);
  }
}

}  // namespace segue::router
