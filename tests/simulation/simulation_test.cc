#include "tests/simulation/simulation.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdio>
#include <set>
#include <string>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"

namespace segue::simulation {

namespace {

/// The seeds are divided among this many tests, which can run in parallel.
constexpr std::uint64_t kSeedGroups = 16;

Layout single_copy(std::uint64_t seed) {
  Layout layout{.balances = seed % 5 < 2};
  if (seed % 3 == 0) layout.claim_grace = 1s;
  return layout;
}

Layout provoking_claims(std::uint64_t seed) {
  Layout layout = seed % 4 == 0 ? Layout::random_replicated(seed) : single_copy(seed);
  layout.floods = false;
  layout.provokes_claims = true;
  return layout;
}

class RandomSimulation : public ::testing::TestWithParam<std::uint64_t> {
 protected:
  /// Runs this test's share of `seeds` seeds, or of 10,000 in a soak.
  static void run(Layout (*layout_of)(std::uint64_t), std::uint64_t seeds) {
    const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
    const std::uint64_t count = number_from_environment(
        "SEGUE_SIMULATION_SEEDS", is_soak() ? 10'000 : seeds / (SEGUE_SANITIZED ? 8 : 1));
    for (std::uint64_t seed = first + GetParam(); seed < first + count; seed += kSeedGroups) {
      fmt::print("seed {}\n", seed);
      std::fflush(stdout);
      Simulation simulation(seed, layout_of(seed));
      simulation.run_random();
      if (simulation.cluster().layout().balances) {
        fmt::print("seed {} finished {} of {} automatic moves\n", seed,
                   simulation.balancing().finished(), simulation.balancing().queued());
      }
      const std::string& failure = simulation.world().failure();
      // A known limit of restoring etcd from a snapshot.
      if (simulation.world().happened("record_forked") && failure.starts_with("no progress")) {
        fmt::print("seed {} stopped on a forked record\n", seed);
        continue;
      }
      ASSERT_TRUE(failure.empty()) << "seed " << seed << " failed: " << failure;
    }
  }
};

TEST_P(RandomSimulation, SingleCopy) {
  run(single_copy, 320);
}

TEST_P(RandomSimulation, Replicated) {
  run(Layout::random_replicated, 120);
}

TEST_P(RandomSimulation, Claims) {
  run(provoking_claims, 64);
}

INSTANTIATE_TEST_SUITE_P(Seeds, RandomSimulation, ::testing::Range<std::uint64_t>(0, kSeedGroups));

TEST(Simulation, ASeedDeterminesTheHistory) {
  std::set<std::uint64_t> histories;
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    // Both exist at once, so that any dependence on addresses shows.
    const Layout layout = seed % 2 == 0 ? Layout::random_replicated(seed) : single_copy(seed);
    Simulation first(seed, layout);
    Simulation second(seed, layout);
    first.run_random();
    second.run_random();
    EXPECT_EQ(first.world().fingerprint(), second.world().fingerprint()) << "seed " << seed;
    EXPECT_TRUE(histories.insert(first.world().fingerprint()).second);
  }
}

void expect_events(Layout (*layout_of)(std::uint64_t), std::set<std::string> missing) {
  for (std::uint64_t seed = 1; seed <= 200 && !missing.empty(); ++seed) {
    Simulation simulation(seed, layout_of(seed));
    simulation.run_random();
    std::erase_if(missing,
                  [&](const std::string& event) { return simulation.world().happened(event); });
  }
  EXPECT_EQ(missing, std::set<std::string>());
}

TEST(Simulation, RandomRunsReachTheInterestingEvents) {
  expect_events(single_copy,
                {"shard_moved", "node_removed", "power_lost", "wal_torn_tail", "node_blocked",
                 "keys_passed_a_blocked_resize", "partitions_shared_a_limit", "claim_succeeded",
                 "claim_failed", "automatic_move_finished", "automatic_move_stopped"});
  expect_events(Layout::random_replicated,
                {"shard_claimed", "shard_handed_over", "replica_out_of_sync", "replica_rebuilding",
                 "replica_removed", "disk_replaced", "placement_frozen", "node_removed",
                 "replica_catching_up", "node_slow", "flood", "claim_succeeded", "claim_failed",
                 "automatic_move_finished", "automatic_move_stopped"});
}

v1::ClusterChange move_of(ShardId shard, const std::string& target) {
  v1::ClusterChange change;
  change.add_move()->set_shard(shard.value);
  change.mutable_move(0)->set_target(target);
  return change;
}

TEST(Simulation, AMoveStartsThatWasQueuedBeforeItsNodeHadAddedTheShard) {
  Simulation simulation(1);
  Cluster& cluster = simulation.cluster();
  simulation.run_for(1s);
  simulation.world().record("fault");
  for (SimulatedNode& node : cluster.nodes()) node.stall_background(2s);
  v1::ClusterChange growth;
  growth.set_shard_count(Cluster::kShards + 1);
  simulation.admin().change(growth);
  simulation.run_for(500ms);
  const ShardId added(Cluster::kShards);
  const CatalogState& catalog = cluster.node("n1").process().catalog().state();
  const std::string target = catalog.node_of(added) == "n1" ? "n2" : "n1";
  simulation.move(added, target);
  simulation.run_until("the move ends", [&] { return cluster.node(target).serves(added); });
  EXPECT_EQ(simulation.world().failure(), "");
}

/// Repeats one history, each time crashing the node given as the parameter one step later. A step
/// is a loop iteration of any node.
class CrashAtEachStep : public ::testing::TestWithParam<const char*> {
 protected:
  static constexpr ShardId kShard{0};

  /// Starts with kShard on n2 and the catalog on n1. `change` must end with kShard on `owner`.
  static void sweep(const v1::ClusterChange& change, const std::string& owner,
                    std::uint64_t stride) {
    bool interrupted = true;
    std::uint64_t step = 0;
    for (; interrupted; step += stride) {
      Simulation simulation(1);
      Cluster& cluster = simulation.cluster();
      const auto stable = [&] {
        return simulation.admin().is_idle() && simulation.admin().sees_stable_cluster() &&
               cluster.is_settled();
      };
      simulation.admin().change(move_of(kShard, "n2"));
      simulation.run_for(300ms);
      simulation.run_until("the shard is on n2", stable);

      simulation.admin().change(change);
      const std::uint64_t crash_at = cluster.steps() + step;
      simulation.run_until("the crash", [&] { return cluster.steps() >= crash_at || stable(); });
      interrupted = !stable();
      simulation.world().record("fault");
      cluster.node(GetParam()).crash(/*power_loss=*/true);
      simulation.finish();
      ASSERT_EQ(simulation.world().failure(), "") << "step " << step;
      ASSERT_TRUE(cluster.node(owner).serves(kShard)) << "step " << step;
    }
    fmt::print("{} steps\n", step);
    EXPECT_GT(step, 30u);
  }
};

// n1 leads the catalog, n2 is the source and n3 is the target.
TEST_P(CrashAtEachStep, OfAMove) {
  sweep(move_of(kShard, "n3"), "n3", 1);
}

TEST_P(CrashAtEachStep, OfDrainingTheCatalogLeader) {
  v1::ClusterChange change;
  change.add_drain("n1");
  sweep(change, "n2", is_soak() ? 1 : 5);
}

INSTANTIATE_TEST_SUITE_P(Nodes, CrashAtEachStep, ::testing::Values("n1", "n2", "n3"),
                         [](const auto& test) { return std::string(test.param); });

}  // namespace

}  // namespace segue::simulation
