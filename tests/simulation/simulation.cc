#include "tests/simulation/simulation.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <map>

#include "common/base/sharding.h"
#include "common/names/mqtt_names.h"
#include "tests/fakes/environment.h"

namespace segue::simulation {

Simulation::Simulation(std::uint64_t seed, const Layout& layout)
    : world_(seed, number_from_environment("SEGUE_SIMULATION_TRACE", 0) != 0),
      cluster_(world_, network_, layout) {
  for (int i = 0; i <= Cluster::kShards; ++i)
    add_random_queue(layout.plain_queues ? std::optional(QueuePlan::kPlain) : std::nullopt);
  run_until("the cluster starts", [this] { return operator_.sees_stable_cluster(); });
  for (const char* name : {"p1", "p2"})
    producers_.emplace_back(world_, network_, ledger_, name, queues_);
}

std::string Simulation::name_on(ShardId shard) {
  while (true) {
    std::string name = fmt::format("q{}-{}", shard.value, ++names_);
    if (shard_of("/", name, Cluster::kShards) == shard) return name;
  }
}

void Simulation::add_random_queue(std::optional<QueuePlan::Kind> kind) {
  // The first queues are durable, and there is one on each shard.
  const bool basic = queues_.size() < Cluster::kShards;
  const std::uint64_t shard = basic ? queues_.size() : world_.below(Cluster::kShards);
  QueuePlan queue{.name = name_on(ShardId(static_cast<std::uint16_t>(shard)))};
  queue.kind = kind ? *kind : static_cast<QueuePlan::Kind>(world_.below(QueuePlan::kFair));
  queue.durable = basic || queue.kind == QueuePlan::kStream || world_.one_in(3);
  queue.late = !producers_.empty();
  queue.backlog = world_.one_in(3);
  queue.polled =
      queue.kind != QueuePlan::kGroups && queue.kind < QueuePlan::kFair && world_.one_in(6);
  add_queue(queue);
}

const QueuePlan& Simulation::add_queue(const QueuePlan& queue) {
  world_.trace(queue.name,
               fmt::format("kind={} durable={} backlog={} polled={}", static_cast<int>(queue.kind),
                           queue.durable, queue.backlog, queue.polled));
  operator_.declare(queue);
  run_until("a queue is declared", [this] { return operator_.is_idle(); });
  consumers_.emplace_back(world_, network_, ledger_, queues_.emplace_back(queue));
  return queues_.back();
}

void Simulation::start_contest() {
  for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard) {
    contested_.push_back({name_on(ShardId(shard)), world_.one_in(2)});
    v1::Request request;
    v1::QueueDeclare& declare = *request.mutable_queue_declare();
    declare.set_name(contested_.back().name);
    declare.set_durable(true);
    if (contested_.back().single_active)
      (*declare.mutable_arguments())["x-single-active-consumer"].set_bool_value(true);
    ask(request);
  }
  for (const Host& router : cluster_.routers())
    role_clients_.emplace_back(world_, network_, ledger_, router.id(), contested_);
}

v1::Reply Simulation::ask(const v1::Request& request) {
  operator_.ask(request);
  run_until("a request succeeds", [this] { return operator_.is_idle(); });
  return world_.failure().empty() ? operator_.reply() : v1::Reply();
}

void Simulation::move(ShardId shard, const std::string& target) {
  v1::ClusterChange change;
  change.add_move()->set_shard(shard.value);
  change.mutable_move(0)->set_target(target);
  operator_.change(change);
}

std::string Simulation::browse(const std::string& queue) {
  v1::Request request;
  request.mutable_browse()->set_queue(queue);
  std::string bodies;
  for (bool more = true; more;) {
    const v1::BrowseOk page = ask(request).browse_ok();
    bodies += operator_.bodies();
    request.mutable_browse()->set_after(page.through());
    more = page.more();
  }
  return bodies;
}

void Simulation::run_random() {
  const bool balances = cluster_.layout().balances;
  // Automatic moves need whole periods without a restart or a command, so give them more time.
  const Duration half = balances ? 4s : cluster_.layout().factor > 0 ? 3s : 2s;
  if (balances) balancing();
  if (balances && cluster_.nodes().size() >= Cluster::kShards) {
    v1::ClusterChange growth;  // gives some nodes a shard that they can spare
    growth.set_shard_count(Cluster::kMostShards);
    operator_.change(growth);
  }
  // Scripted scenarios do without these kinds, because they need to know where messages are.
  for (const QueuePlan::Kind kind : {QueuePlan::kFair, QueuePlan::kStream}) {
    if (!world_.one_in(3)) add_random_queue(kind);
  }
  start_contest();
  if (world_.one_in(2)) start_workers(2 * half);
  const bool provokes_claims = cluster_.layout().provokes_claims;
  if (provokes_claims || !world_.one_in(3)) {
    const ShardId shard(static_cast<std::uint16_t>(world_.below(Cluster::kShards)));
    start_long_jobs(shard, LongJobs::Settings::random(world_)).vary_within(2 * half);
  }
  const bool faulty = provokes_claims || !world_.one_in(5);
  if (faulty) faults_.start();
  for (const QueuePlan& queue : queues_) {
    if (queue.kind != QueuePlan::kFair) continue;
    // After a fault, two consumers could see a message in either order.
    if (!faulty) consumers_.emplace_back(world_, network_, ledger_, queue, "rival-");
    world_.after(world_.up_to(half), [this, &queue] { operator_.declare(queue); });
  }
  liveness_.emplace(world_, cluster_, faults_);
  if (cluster_.layout().converts) world_.after(world_.up_to(2s), [this] { convert(); });
  operator_.start_changes();
  operator_.start_recovering();
  run_for(half);
  // The declare may wait for `segue cluster recover`, which needs all nodes at the same time.
  world_.after(20s, [this] { faults_.stop(); });
  change_fair_queues(/*paused=*/true);
  add_random_queue(static_cast<QueuePlan::Kind>(world_.below(QueuePlan::kKinds)));
  change_fair_queues(/*paused=*/false);
  run_for(half);
  if (faulty && world_.happened("replicated") && world_.one_in(3)) lose_a_node();
  world_.clear_observers();
  operator_.stop_changes();
  faults_.stop();
  // The final checks need shards that stay where they are.
  if (balances) cluster_.stop_balancing();
  if (cluster_.layout().floods) {
    stop_traffic();
    run_until("the faults end", [this] { return faults_.have_ended(); });
    settle();
    flood().run_random();
  }
  finish();
}

void Simulation::start_workers(Duration period) {
  const ShardId shard(static_cast<std::uint16_t>(world_.below(Cluster::kShards)));
  const QueuePlan queue{.name = name_on(shard), .kind = QueuePlan::kJobs, .keys = 12};
  workers_.emplace(*this, queue.name);
  run_until("a queue is declared", [this] { return operator_.is_idle(); });
  workers_->start(queues_.emplace_back(queue));
  if (!world_.one_in(3)) world_.after(world_.up_to(period), [this] { workers_->resize(); });
}

void Simulation::change_fair_queues(bool paused) {
  for (const QueuePlan& queue : queues_) {
    if (queue.kind != QueuePlan::kFair) continue;
    operator_.declare(queue);
    operator_.pause(queue, paused);
  }
  run_until("the fair queues are changed", [this] { return operator_.is_idle(); });
}

void Simulation::lose_a_node() {
  world_.record("fault");
  std::vector<SimulatedNode*> stopped;
  for (SimulatedNode& member : cluster_.nodes()) {
    const auto position = static_cast<std::ptrdiff_t>(world_.below(stopped.size() + 1));
    stopped.insert(stopped.begin() + position, &member);
  }
  if (world_.one_in(2)) stopped.resize(2);
  const bool orderly = world_.one_in(2);
  const Duration gap = world_.one_in(4) ? 0s : 2s;
  for (SimulatedNode* member : stopped) {
    world_.trace("fault", "lasting outage of " + member->id());
    member->keep_down(1h);
    if (orderly || world_.one_in(3)) {
      member->shut_down();
    } else {
      member->crash(world_.one_in(2));
    }
    run_for(gap / 2 + world_.up_to(gap));
  }
  SimulatedNode* const lost = world_.one_in(2) ? stopped.back() : world_.pick(stopped);
  for (SimulatedNode* member : stopped) {
    if (member != lost) member->keep_down(world_.up_to(2s));
  }
  run_for(world_.up_to(4s));
  operator_.stop_changes();
  faults_.stop();
  run_until("the faults end", [this] { return faults_.have_ended(); });
  run_for(3s);  // for the last restarts
  run_until("the shards are served", [this] { return !liveness_->is_waiting(); });
  lost->keep_down(0s);
}

void Simulation::convert() {
  cluster_.configure_replication();
  for (SimulatedNode& member : cluster_.nodes())
    world_.after(world_.up_to(500ms), [&member] { member.reload(); });
}

void Simulation::run_for(Duration duration) {
  const TimePoint end = world_.now() + duration;
  run_until("time passes", [&] { return world_.now() >= end; });
}

void Simulation::run_until(std::string_view goal, const std::function<bool()>& done) {
  const TimePoint deadline = world_.now() + 1min;
  while (world_.failure().empty() && !done()) {
    world_.run_next();
    if (world_.now() <= deadline) continue;
    for (SimulatedNode& member : cluster_.nodes()) member.trace_state();
    world_.fail(fmt::format("no progress: waited until {}", goal));
  }
}

void Simulation::settle() {
  run_until("moves and drains end", [this] { return operator_.sees_stable_cluster(); });
  run_until("each shard has exactly its replicas",
            [this] { return operator_.sees_stable_cluster() && cluster_.is_settled(); });
}

void Simulation::stop_traffic() {
  for (Producer& one : producers_) one.finish();
  for (Consumer& consumer : consumers_) consumer.hold();
}

void Simulation::finish() {
  const bool replicated = cluster_.layout().factor > 0;
  for (Producer& one : producers_) one.finish();
  if (replicated) {
    for (Consumer& consumer : consumers_) consumer.hold();
    run_until("the faults end", [this] { return faults_.have_ended(); });
  }
  settle();
  for (const Producer& one : producers_) {
    run_until("every queue confirms a message", [&] { return one.is_finished(); });
  }
  if (workers_ || long_jobs_) run_until("the faults end", [this] { return faults_.have_ended(); });
  if (long_jobs_) long_jobs_->finish();
  if (workers_) workers_->finish();
  if (replicated) compare_replicas();
  for (Consumer& consumer : consumers_) consumer.finish();
  for (RoleClient& client : role_clients_) client.finish();
  if (long_jobs_) run_until("the long jobs end", [this] { return long_jobs_->is_idle(); });
  operator_.watch_queues([this](const v1::QueueDescription& queue) {
    if (is_internal_queue(queue.name())) return true;
    if (queue.has_stream()) {
      return std::ranges::any_of(consumers_,
                                 [&](const Consumer& reader) { return reader.has_read(queue); });
    }
    return queue.ready() + queue.unacked() + queue.delayed() + queue.dead_lettering() == 0;
  });
  run_until("the queues are empty", [this] { return operator_.sees_expected_queues(); });
  for (const Consumer& consumer : consumers_) {
    run_until("every ack is answered", [&] { return consumer.is_idle(); });
  }
  if (replicated) run_until("all logs are equal", [this] { return cluster_.logs_are_equal(); });
  if (world_.failure().empty() && long_jobs_) long_jobs_->check_complete();
  if (world_.failure().empty()) ledger_.check_complete();
}

void Simulation::compare_replicas() {
  operator_.watch_queues([](const v1::QueueDescription& queue) {
    const bool expires = queue.arguments().contains("x-message-ttl");
    return (expires ? queue.ready() : 0) + queue.delayed() + queue.dead_lettering() == 0;
  });
  run_until("no message is waiting for a timer",
            [this] { return operator_.sees_expected_queues(); });
  operator_.watch_queues(nullptr);
  settle();
  // A delayed message that is due becomes visible only when its release has committed.
  run_until("all logs are equal", [this] { return cluster_.logs_are_equal(); });

  std::vector<std::vector<std::string>> followers(cluster_.shard_count());
  for (std::uint16_t shard = 0; shard < cluster_.shard_count(); ++shard) {
    const v1::ReplicaSet& record = cluster_.etcd().record(ShardId(shard));
    for (const v1::ReplicaSet::Replica& replica : record.replicas()) {
      if (replica.node() != record.leader()) followers[shard].push_back(replica.node());
    }
  }
  std::map<std::string, std::string> expected;
  for (const QueuePlan& queue : queues_) expected[queue.name] = browse(queue.consumed_name());
  for (std::size_t i = 0; i + 1 < cluster_.layout().factor && world_.failure().empty(); ++i) {
    for (std::uint16_t shard = 0; shard < cluster_.shard_count(); ++shard)
      move(ShardId(shard), followers[shard].at(i));
    settle();
    for (const QueuePlan& queue : queues_) {
      const std::string found = browse(queue.consumed_name());
      if (found == expected[queue.name]) continue;
      world_.fail(fmt::format("replicas differ: in queue {}, {} bytes against {} before",
                              queue.consumed_name(), found.size(), expected[queue.name].size()));
    }
  }
}

}  // namespace segue::simulation
