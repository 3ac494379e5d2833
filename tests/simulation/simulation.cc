#include "tests/simulation/simulation.h"

#include <fmt/core.h>

#include "common/protocol/sharding.h"
#include "tests/fakes/environment.h"

namespace segue::simulation {

Simulation::Simulation(std::uint64_t seed)
    : world_(seed, number_from_environment("SEGUE_SIMULATION_TRACE", 0) != 0) {
  for (int i = 0; i <= Cluster::kShards; ++i) add_queue();
  run_until("the cluster starts", [this] { return operator_.sees_stable_cluster(); });
  for (const char* name : {"p1", "p2"})
    producers_.emplace_back(world_, network_, ledger_, name, queues_);
}

void Simulation::add_queue() {
  // The first queues are durable, and there is one on each shard.
  const std::size_t number = queues_.size();
  const bool basic = number < Cluster::kShards;
  QueuePlan queue;
  do {
    queue.name = fmt::format("q{}-{}", number, world_.below(1000));
  } while (basic && shard_of("/", queue.name, Cluster::kShards).value != number);
  queue.kind = static_cast<QueuePlan::Kind>(world_.below(QueuePlan::kKinds));
  queue.durable = basic || world_.one_in(3);
  queue.late = !producers_.empty();
  queue.backlog = world_.one_in(3);
  queue.polled = queue.kind != QueuePlan::kGroups && world_.one_in(6);
  world_.trace(queue.name,
               fmt::format("kind={} durable={} backlog={} polled={}", static_cast<int>(queue.kind),
                           queue.durable, queue.backlog, queue.polled));
  operator_.declare(queue);
  run_until("a queue is declared", [this] { return operator_.is_idle(); });
  consumers_.emplace_back(world_, network_, ledger_, queues_.emplace_back(queue));
}

void Simulation::run_random() {
  if (!world_.one_in(5)) faults_.start();
  operator_.start_changes();
  run_for(2s);
  add_queue();
  run_for(2s);
  world_.clear_observers();
  operator_.stop_changes();
  faults_.stop();
  finish();
}

void Simulation::run_for(Duration duration) {
  const TimePoint end = world_.now() + duration;
  run_until("time passes", [&] { return world_.now() >= end; });
}

void Simulation::run_until(std::string_view goal, const std::function<bool()>& done) {
  const TimePoint deadline = world_.now() + 1min;
  while (world_.failure().empty() && !done()) {
    world_.run_next();
    if (world_.now() > deadline) world_.fail(fmt::format("no progress: waited until {}", goal));
  }
}

void Simulation::finish() {
  for (Producer& producer : producers_) producer.finish();
  run_until("moves and drains end", [this] { return operator_.sees_stable_cluster(); });
  run_until("each shard has one copy", [this] { return cluster_.is_settled(); });
  for (Consumer& consumer : consumers_) consumer.finish();
  for (const Producer& producer : producers_) {
    run_until("every queue confirms a message", [&] { return producer.is_finished(); });
  }
  operator_.watch_queues();
  run_until("the queues are empty", [this] { return operator_.sees_empty_queues(); });
  for (const Consumer& consumer : consumers_) {
    run_until("every ack is answered", [&] { return consumer.is_idle(); });
  }
  if (world_.failure().empty()) ledger_.check_complete();
}

}  // namespace segue::simulation
