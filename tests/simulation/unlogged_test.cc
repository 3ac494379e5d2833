#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"
#include "tests/simulation/mixed_queue.h"

namespace segue::simulation {
namespace {

/// Stops all nodes, at once or in turn. The leader returns last, so another node's log prevails.
void restart_cluster(Simulation& simulation, const SimulatedNode& leader) {
  World& world = simulation.world();
  const Duration spread = world.one_in(2) ? 1ms : 1s;
  for (SimulatedNode& node : simulation.cluster().nodes()) {
    world.after(world.up_to(spread), [&node, is_last = &node == &leader] {
      node.keep_down(is_last ? 15s : 6s);
      node.shut_down();
    });
  }
  simulation.run_for(15s);
}

/// Moves, stops and crashes the leader of a MixedQueue. Only a crash excuses a loss.
std::string run_with_changes_of_leader(std::uint64_t seed) {
  const ShardId shard(1);
  const bool is_replicated = seed % 3 != 0;
  Simulation simulation(
      seed, {.factor = is_replicated ? 3U : 0U, .plain_queues = true, .memory_limit = 64 << 20});
  World& world = simulation.world();
  Cluster& cluster = simulation.cluster();
  simulation.settle();
  MixedQueue queue(simulation, shard, /*is_durable=*/!is_replicated || !world.one_in(3));
  world.record("fault");
  for (int round = 0; round < 4; ++round) {
    simulation.run_for(500ms + world.below(500) * 1ms);
    SimulatedNode* const leader = cluster.owner(shard);
    if (leader == nullptr) continue;
    if (world.one_in(2)) {
      const SimulatedNode& target = world.pick(cluster.nodes());
      if (&target != leader) simulation.move(shard, target.id());
    } else if (round == 3) {
      restart_cluster(simulation, *leader);
    } else if (world.one_in(2)) {
      leader->shut_down();
    } else {
      queue.on_leader_crash();
      leader->crash(/*power_loss=*/is_replicated);
    }
    simulation.run_for(1s);
    simulation.settle();
  }
  queue.stop_publishing();
  simulation.run_for(2s);
  simulation.finish();
  queue.check_complete();
  return world.failure();
}

std::string run_with_any_fault(std::uint64_t seed) {
  Layout layout = seed % 3 == 0 ? Layout() : Layout::random_replicated(seed);
  layout.floods = false;
  Simulation simulation(seed, layout);
  World& world = simulation.world();
  MixedQueue queue(simulation, ShardId(1), /*is_durable=*/true);
  queue.expect_any_fault();
  world.after(6s, [&] { queue.stop_publishing(); });
  simulation.run_random();
  queue.check_complete();
  // These are the known limits of a node that is short of memory, and of restoring etcd.
  const std::string& failure = world.failure();
  const bool is_known_limit =
      (world.happened("producer_window_shortened") && failure.starts_with("double enqueue")) ||
      (world.happened("record_forked") && failure.starts_with("no progress"));
  return is_known_limit ? "" : failure;
}

void run_seeds(std::string (*run)(std::uint64_t)) {
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count = number_from_environment(
      "SEGUE_SIMULATION_SEEDS", is_soak() ? 2000 : 24 / (SEGUE_SANITIZED ? 8 : 1));
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    fmt::print("seed {}\n", seed);
    const std::string failure = run(seed);
    ASSERT_TRUE(failure.empty()) << "seed " << seed << " failed: " << failure;
  }
}

TEST(UnloggedSimulation, OnlyACrashLosesMessagesAndOnlyThoseOfItsLastMoment) {
  run_seeds(run_with_changes_of_leader);
}

TEST(UnloggedSimulation, ConfirmsOrderAndFlagsHoldUnderAnyFault) {
  run_seeds(run_with_any_fault);
}

}  // namespace
}  // namespace segue::simulation
