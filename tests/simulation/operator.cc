#include "tests/simulation/operator.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/monitoring/cluster_health.h"

namespace segue::simulation {

constexpr std::size_t kMaxNodes = 5;

void Operator::declare(const QueuePlan& queue) {
  if (queue.kind == QueuePlan::kExpiring) declare({.name = queue.consumed_name()});
  v1::QueueDeclare& request = *requests_.emplace_back().mutable_queue_declare();
  request.set_name(queue.name);
  request.set_durable(queue.durable);
  request.set_auto_delete(queue.auto_delete);
  auto& arguments = *request.mutable_arguments();
  if (queue.kind == QueuePlan::kPriority) arguments["x-max-priority"].set_int_value(2);
  if (queue.kind == QueuePlan::kGroups) arguments["x-message-groups"].set_bool_value(true);
  if (queue.kind == QueuePlan::kStream) arguments["x-queue-type"].set_string_value("stream");
  if (queue.kind == QueuePlan::kFair) {
    request.set_update(true);
    arguments["x-key-source"].set_string_value("correlation-id");
    arguments["x-message-groups"].set_bool_value(true);
    arguments["x-partitions"].set_int_value(std::int64_t{1} << world_.below(4));
    arguments["x-fair"].set_bool_value(!world_.one_in(3));
    if (world_.one_in(3)) arguments["x-max-delivery-rate"].set_int_value(50);
  }
  if (queue.kind == QueuePlan::kDeduplicated)
    arguments["x-deduplication-window"].set_int_value(600'000);
  if (queue.kind == QueuePlan::kExpiring) {
    arguments["x-message-ttl"].set_int_value(200);
    arguments["x-dead-letter-exchange"].set_string_value("");
    arguments["x-dead-letter-routing-key"].set_string_value(queue.consumed_name());
  }
}

void Operator::pause(const QueuePlan& queue, bool paused) {
  v1::QueueDeclare& request = *requests_.emplace_back().mutable_queue_declare();
  request.set_name(queue.name);
  request.set_paused(paused);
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
  // Let some commands race with each step of an automatic move.
  world_.on_event([this](std::string_view event) {
    if (event != "automatic_move_queued" || !world_.one_in(2)) return;
    world_.after(world_.up_to(100ms), [this] {
      rests_until_ = {};
      if (is_open()) poll_status();
    });
  });
}

void Operator::cancel_moves() {
  v1::ClusterChange cancel;
  for (std::uint32_t shard = 0; shard < cluster_.shard_count(); ++shard)
    cancel.add_cancel_move(shard);
  if (restless_ && is_open()) try_change(cancel);
}

void Operator::watch_queues(QueueTest expected) {
  expected_ = std::move(expected);
  good_listings_ = 0;
}

Duration Operator::act() {
  if (awaits_reply()) return 20ms;
  if (!requests_.empty()) {
    send_next_request();
    return 20ms;
  }
  poll_status();
  if (expected_) {
    v1::Request request;
    request.mutable_list_queues();
    call(request, [this](const v1::Reply& reply) { on_queues(reply); });
  }
  return restless_ ? world_.up_to(800ms) : 100ms;
}

void Operator::send_next_request() {
  const v1::QueueDeclare& declare = requests_.front().queue_declare();
  const bool pauses = declare.paused();
  if (pauses) ++pauses_in_doubt_[declare.name()];
  call(requests_.front(), [this, pauses, name = declare.name()](const v1::Reply& reply) {
    stable_ = false;
    // After CATALOG_UNAVAILABLE, a pause may still take effect. Any other reply means that it was
    // applied or refused.
    const bool in_doubt = static_cast<Code>(reply.error().code()) == Code::kCatalogUnavailable;
    if (pauses && !in_doubt) --pauses_in_doubt_[name];
    if (reply.has_error()) {
      refusal_ = reply.error().text();
      world_.trace(id(), "refused: " + refusal_);
      return poll_status();  // the remedy may be up to the operator
    }
    reply_ = reply;
    requests_.pop_front();
  });
}

void Operator::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  if (frame.reply().has_browse_ok()) bodies_ = bodies;
}

void Operator::poll_status() {
  v1::Request request;
  request.mutable_cluster_status();
  call(request, [this](const v1::Reply& reply) {
    if (!reply.has_error()) on_status(reply.cluster_status_ok());
  });
}

/// Makes a node restore the newest record of each shard that any node knows.
void Operator::recover_records() {
  v1::Request request;
  request.mutable_shard_status();
  call(request, [this](const v1::Reply& reply) {
    const v1::ClusterStatusOk& status = reply.cluster_status_ok();
    if (reply.has_error() || !std::ranges::all_of(status.nodes(), &v1::NodeDescription::connected))
      return;
    v1::Request remedy;
    v1::OverridePlacement& placement = *remedy.mutable_override_placement();
    placement.set_node(world_.pick(status.nodes()).id());
    for (const v1::ShardDescription& shard : status.shards()) {
      const v1::ReplicaSet& newest = newest_replica_set(shard);
      if (newest.version() > 0) *placement.add_restore() = newest;
    }
    world_.trace(id(), "restores the records through " + placement.node());
    call(std::move(remedy), [](const v1::Reply&) {});
  });
}

void Operator::on_status(const v1::ClusterStatusOk& status) {
  bool moving = false;
  bool at_home = true;
  for (const v1::ShardDescription& shard : status.shards()) {
    const v1::ShardPlacement& placement = shard.placement();
    moving |= placement.has_move() || !placement.previous_node().empty();
    if (placement.mode() != v1::ShardPlacement::MODE_SINGLE)
      at_home &= shard.available() && shard.node() == placement.home();
  }
  stable_ = !restless_ && is_idle() && !moving && at_home && status.catalog_available();
  bool frozen = false;
  std::uint32_t active = 0;
  for (const v1::NodeDescription& member : status.nodes()) {
    // A node can exit because of its removal although it has been added again.
    if (cluster_.node(member.id()).has_left()) cluster_.node(member.id()).start();
    bool owns = member.shards() > 0;
    bool busy = member.id() == status.catalog_leader();
    for (const v1::ShardDescription& shard : status.shards()) {
      owns |= shard.placement().home() == member.id();
      busy |= owns || find_replica(shard.placement().replica_set(), member.id()) != nullptr;
    }
    if (!member.draining()) ++active;
    frozen |= member.etcd_problem().find("segue cluster recover") != std::string::npos;
    if (!member.connected() || (member.draining() && busy)) stable_ = false;
    if (member.draining() && owns && !moving && !restless_) {
      v1::ClusterChange again;  // a move of the drain was cancelled or given up
      again.add_drain(member.id());
      try_change(again);
    }
  }
  if (frozen) stable_ = false;
  if (frozen && recovers_) recover_records();
  // Until the cluster has converted, a drain may leave fewer nodes than the factor.
  if (!restless_ && active < cluster_.layout().factor) {
    v1::ClusterChange growth;
    SimulatedNode& joiner = world_.pick(cluster_.nodes());
    add(joiner, growth);
    growth.add_cancel_drain(joiner.id());
    try_change(growth);
  }
  if (restless_ && world_.now() >= rests_until_) change_at_random(status);
}

void Operator::change_at_random(const v1::ClusterStatusOk& status) {
  v1::ClusterChange next = random_change(status);
  // Pins, drains and frequent commands would leave no opportunity for automatic moves.
  if (cluster_.layout().balances && next.drain().empty() && world_.one_in(2)) {
    next.Clear();
    for (const v1::ShardDescription& shard : status.shards()) next.add_release(shard.shard());
    for (const v1::NodeDescription& member : status.nodes()) {
      if (member.draining()) next.add_cancel_drain(member.id());
    }
    rests_until_ = world_.now() + Cluster::kBalancingPeriod + world_.up_to(3s);
  }
  try_change(next);
}

void Operator::on_queues(const v1::Reply& reply) {
  if (!expected_) return;
  bool good = !reply.has_error();
  for (const v1::QueueDescription& queue : reply.list_queues_ok().queues()) {
    if (queue.available() && expected_(queue)) continue;
    good = false;
    // A pause request with an unknown outcome can take effect late, for example when a suspended
    // router continues, and undo a later resume. Resume the queue once for each such request. A
    // queue that is paused for any other reason stays paused, which fails the test.
    if (queue.paused() && pauses_in_doubt_[queue.name()] > 0) {
      --pauses_in_doubt_[queue.name()];
      pause({.name = queue.name()}, /*paused=*/false);
    }
    world_.trace(
        id(), fmt::format("{} has {} ready, {} unacked, {} delayed, {} dead", queue.name(),
                          queue.ready(), queue.unacked(), queue.delayed(), queue.dead_lettering()));
  }
  good_listings_ = good ? good_listings_ + 1 : 0;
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
  } else if (status.shard_count() < Cluster::kMostShards && world_.one_in(12)) {
    next.set_shard_count(status.shard_count() + 1);
    next.set_rebalance(world_.one_in(2));
  } else if (world_.one_in(8)) {
    next.add_drain(world_.one_in(2) ? status.catalog_leader() : member.id());
  } else if (world_.one_in(6)) {
    const bool fresh = cluster_.nodes().size() < kMaxNodes && world_.one_in(2);
    add(fresh ? cluster_.start_node() : world_.pick(cluster_.nodes()), next);
    next.set_rebalance(world_.one_in(2));
    next.set_keeps_placement(next.rebalance() && world_.one_in(2));
  } else if (world_.one_in(8)) {
    next.set_rebalance(true);
    next.set_keeps_placement(world_.one_in(3));
  } else if (is_pinned(shard.placement()) && world_.one_in(3)) {
    next.add_release(shard.shard());
  } else {
    v1::PlannedMove& move = *next.add_move();
    move.set_shard(shard.shard());
    move.set_target(member.id());
  }
  return next;
}

void Operator::add(SimulatedNode& joiner, v1::ClusterChange& change) {
  if (joiner.has_left()) joiner.start();
  v1::NodeMember& added = *change.add_add();
  added.set_id(joiner.id());
  added.set_endpoint(joiner.endpoint());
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
