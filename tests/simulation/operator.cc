#include "tests/simulation/operator.h"

#include <fmt/core.h>

#include <utility>

namespace segue::simulation {

constexpr std::size_t kMaxNodes = 5;

void Operator::declare(const QueuePlan& queue) {
  if (queue.kind == QueuePlan::kExpiring) declare({.name = queue.consumed_name()});
  v1::QueueDeclare& request = *requests_.emplace_back().mutable_queue_declare();
  request.set_name(queue.name);
  request.set_durable(queue.durable);
  auto& arguments = *request.mutable_arguments();
  if (queue.kind == QueuePlan::kPriority) arguments["x-max-priority"].set_int_value(2);
  if (queue.kind == QueuePlan::kGroups) arguments["x-message-groups"].set_bool_value(true);
  if (queue.kind == QueuePlan::kDeduplicated)
    arguments["x-deduplication-window"].set_int_value(600'000);
  if (queue.kind == QueuePlan::kExpiring) {
    arguments["x-message-ttl"].set_int_value(200);
    arguments["x-dead-letter-exchange"].set_string_value("");
    arguments["x-dead-letter-routing-key"].set_string_value(queue.consumed_name());
  }
}

void Operator::change(const v1::ClusterChange& change) {
  *requests_.emplace_back().mutable_change_cluster() = change;
  stable_ = false;
}

void Operator::start_changes() {
  restless_ = true;
  stable_ = false;
  // Let some cancellations race with the seal and the change of leader.
  world_.on_event([this](std::string_view event) {
    if (event != "shard_installed" || !world_.one_in(4)) return;
    world_.after(world_.up_to(10ms), [this] { cancel_moves(); });
  });
}

void Operator::cancel_moves() {
  v1::ClusterChange cancel;
  for (std::uint32_t shard = 0; shard < Cluster::kShards; ++shard) cancel.add_cancel_move(shard);
  if (restless_ && is_open()) try_change(cancel);
}

Duration Operator::act() {
  if (awaits_reply()) return 20ms;
  if (!requests_.empty()) {
    call(requests_.front(), [this](const v1::Reply& reply) {
      stable_ = false;
      if (reply.has_error()) return world_.trace(id(), "refused: " + reply.error().text());
      requests_.pop_front();
    });
    return 20ms;
  }
  v1::Request request;
  request.mutable_cluster_status();
  call(request, [this](const v1::Reply& reply) {
    if (!reply.has_error()) on_status(reply.cluster_status_ok());
  });
  if (watches_queues_) {
    request.mutable_list_queues();
    call(request, [this](const v1::Reply& reply) { on_queues(reply); });
  }
  return restless_ ? world_.up_to(800ms) : 100ms;
}

void Operator::on_status(const v1::ClusterStatusOk& status) {
  bool moving = false;
  for (const v1::ShardDescription& shard : status.shards()) {
    moving |= shard.placement().has_move() || !shard.placement().previous_node().empty();
  }
  stable_ = !restless_ && !moving && status.catalog_available();
  for (const v1::NodeDescription& member : status.nodes()) {
    // A node can exit because of its removal although it has been added again.
    if (cluster_.node(member.id()).has_left()) cluster_.node(member.id()).start();
    const bool busy = member.shards() > 0 || member.id() == status.catalog_leader();
    if (!member.connected() || (member.draining() && busy)) stable_ = false;
    if (member.draining() && member.shards() > 0 && !moving && !restless_) {
      v1::ClusterChange again;  // a move of the drain was cancelled or given up
      again.add_drain(member.id());
      try_change(again);
    }
  }
  if (restless_) try_change(random_change(status));
}

void Operator::on_queues(const v1::Reply& reply) {
  bool empty = !reply.has_error();
  for (const v1::QueueDescription& queue : reply.list_queues_ok().queues()) {
    if (queue.available() &&
        queue.ready() + queue.unacked() + queue.delayed() + queue.dead_lettering() == 0)
      continue;
    empty = false;
    world_.trace(
        id(), fmt::format("{} has {} ready, {} unacked, {} delayed, {} dead", queue.name(),
                          queue.ready(), queue.unacked(), queue.delayed(), queue.dead_lettering()));
  }
  empty_listings_ = empty ? empty_listings_ + 1 : 0;
}

v1::ClusterChange Operator::random_change(const v1::ClusterStatusOk& status) {
  v1::ClusterChange next;
  next.set_bytes_per_second(world_.one_in(4) ? 200'000 : 0);
  const v1::NodeDescription& member = world_.pick(status.nodes());
  const v1::ShardDescription& shard = world_.pick(status.shards());
  if (shard.placement().has_move() && world_.one_in(2)) {
    next.add_cancel_move(shard.shard());
  } else if (member.draining()) {
    *(world_.one_in(2) ? next.add_remove() : next.add_cancel_drain()) = member.id();
  } else if (world_.one_in(8)) {
    next.add_drain(world_.one_in(2) ? status.catalog_leader() : member.id());
  } else if (world_.one_in(6)) {
    const bool fresh = cluster_.nodes().size() < kMaxNodes && world_.one_in(2);
    SimulatedNode& joiner = fresh ? cluster_.start_node() : world_.pick(cluster_.nodes());
    if (joiner.has_left()) joiner.start();
    v1::NodeMember& added = *next.add_add();
    added.set_id(joiner.id());
    added.set_endpoint(joiner.endpoint());
    next.set_rebalance(world_.one_in(2));
  } else {
    v1::PlannedMove& move = *next.add_move();
    move.set_shard(shard.shard());
    move.set_target(member.id());
  }
  return next;
}

void Operator::try_change(const v1::ClusterChange& change) {
  world_.trace(id(), change.ShortDebugString());
  v1::Request request;
  *request.mutable_change_cluster() = change;
  call(std::move(request), [this](const v1::Reply& reply) {
    world_.trace(id(), reply.has_error() ? "refused: " + reply.error().text() : "accepted");
  });
}

}  // namespace segue::simulation
