// Lets an operator act at random moments of automatic moves. There are no faults, so no request may
// be refused, and the clients must notice nothing.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/monitoring/cluster_health.h"
#include "tests/fakes/environment.h"
#include "tests/fakes/text_proto.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {
namespace {

v1::ClusterStatusOk status_of(Simulation& simulation) {
  return simulation.ask(text_proto<v1::Request>("shard_status {}")).cluster_status_ok();
}

void ask_for(Simulation& simulation, const std::string& text) {
  simulation.ask(text_proto<v1::Request>("change_cluster {" + text + "}"));
}

void await_automatic_move(Simulation& simulation) {
  const std::size_t before = simulation.balancing().queued();
  simulation.run_until("an automatic move starts",
                       [&] { return simulation.balancing().queued() > before; });
}

/// Returns text that changes whenever a shard gets another leader or other replicas.
std::string placement_text(const v1::ClusterStatusOk& status) {
  std::string text = status.catalog_leader();
  for (const v1::ShardDescription& shard : status.shards()) {
    text += fmt::format(" {}/{}{}", shard.placement().epoch(), newest_replica_set(shard).version(),
                        is_moving(shard) ? " moving" : "");
  }
  return text;
}

/// Returns true if the shard moves, or if a cancelled move has yet to be rolled back.
bool is_unsettled(const v1::ShardDescription& shard) {
  const v1::ReplicaSet& set = newest_replica_set(shard);
  return is_moving(shard) || shard.node() != home_node(shard.placement()) ||
         std::cmp_greater(set.replicas_size(), set.factor());
}

/// Imitates `segue backup --online`.
class Backup {
 public:
  Backup(Simulation& simulation, std::uint64_t number) : simulation_(simulation), id_(number) {}

  void run() {
    v1::ClusterStatusOk before;
    do {
      ask_for(simulation_, "interrupts_balancing: true");
      before = status_of(simulation_);
    } while (std::ranges::any_of(before.shards(), is_unsettled) && is_healthy());
    for (const v1::NodeDescription& node : before.nodes()) nodes_.push_back(node.id());
    std::ranges::stable_partition(
        nodes_, [&](const std::string& node) { return node != before.catalog_leader(); });
    step(v1::NodeBackup::ACTION_PREPARE);
    // A slow backup outlasts the pause that follows the interruption.
    simulation_.run_for(2 * Cluster::kBalancingPeriod);
    step(v1::NodeBackup::ACTION_HOLD);
    step(v1::NodeBackup::ACTION_SNAPSHOT);
    EXPECT_EQ(placement_text(status_of(simulation_)), placement_text(before));
    step(v1::NodeBackup::ACTION_COPY);
    for (const std::string& node : nodes_) {
      const v1::NodeBackupOk state = ask(node, v1::NodeBackup::ACTION_STATUS);
      EXPECT_EQ(state.state(), v1::NodeBackupOk::STATE_DONE) << state.ShortDebugString();
    }
  }

 private:
  bool is_healthy() const { return simulation_.world().failure().empty(); }

  v1::NodeBackupOk ask(const std::string& node, v1::NodeBackup::Action action) {
    v1::Request request;
    v1::NodeBackup& backup = *request.mutable_node_backup();
    backup.set_node(node);
    backup.set_action(action);
    backup.set_id(id_);
    if (action == v1::NodeBackup::ACTION_PREPARE) backup.set_target(fmt::format("/backup{}", id_));
    return simulation_.ask(request).node_backup_ok();
  }

  void step(v1::NodeBackup::Action action) {
    for (const std::string& node : nodes_) {
      v1::NodeBackupOk state = ask(node, action);
      while (state.state() == v1::NodeBackupOk::STATE_RUNNING && !state.waiting() && is_healthy())
        state = ask(node, v1::NodeBackup::ACTION_STATUS);
    }
  }

  Simulation& simulation_;
  const std::uint64_t id_;
  std::vector<std::string> nodes_;  // the catalog leader is last
};

/// The parameter is the replication factor.
class BalancingSimulation : public ::testing::TestWithParam<std::uint32_t> {
 protected:
  /// Calls `script` with the numbers from 1 to `rounds`, each time soon after an automatic move has
  /// been queued.
  static void play(std::uint64_t rounds,
                   const std::function<void(Simulation&, std::uint64_t)>& script) {
    const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
    const std::uint64_t count = number_from_environment("SEGUE_SCENARIO_SEEDS", is_soak() ? 50 : 1);
    for (std::uint64_t seed = first; seed < first + count; ++seed) {
      SCOPED_TRACE(fmt::format("seed {}", seed));
      Simulation simulation(
          seed, {.nodes = 4, .factor = GetParam(), .memory_limit = 64 << 20, .balances = true});
      ask_for(simulation, fmt::format("shard_count: {}", Cluster::kMostShards));
      simulation.settle();
      const std::string refusal_at_start = simulation.admin().refusal();
      for (std::uint64_t round = 1; round <= rounds; ++round) {
        await_automatic_move(simulation);
        simulation.run_for(simulation.world().up_to(100ms));
        script(simulation, round);
        EXPECT_EQ(simulation.admin().refusal(), refusal_at_start) << "round " << round;
      }
      simulation.cluster().stop_balancing();
      simulation.finish();
      ASSERT_EQ(simulation.world().failure(), "");
    }
  }
};

TEST_P(BalancingSimulation, MovesFinishUntilTheyAreSwitchedOff) {
  play(1, [](Simulation& simulation, std::uint64_t) {
    simulation.run_until("two moves end", [&] { return simulation.balancing().finished() >= 2; });
    simulation.cluster().stop_balancing();
    simulation.run_for(Cluster::kBalancingPeriod);
    const std::size_t queued = simulation.balancing().queued();
    simulation.run_for(8 * Cluster::kBalancingPeriod);
    EXPECT_EQ(simulation.balancing().queued(), queued);
    EXPECT_FALSE(status_of(simulation).balances_automatically());
  });
}

TEST_P(BalancingSimulation, AManualMoveTakesOverAndStays) {
  play(2, [](Simulation& simulation, std::uint64_t) {
    const ShardId shard(static_cast<std::uint16_t>(simulation.world().below(Cluster::kShards)));
    SimulatedNode& target = simulation.world().pick(simulation.cluster().nodes());
    ask_for(simulation, fmt::format("move {{shard: {} target: '{}'}}", shard.value, target.id()));
    simulation.settle();
    simulation.run_for(2 * Cluster::kBalancingPeriod);
    EXPECT_TRUE(target.serves(shard));
    const v1::ClusterStatusOk status = status_of(simulation);
    for (const v1::ShardDescription& one : status.shards())
      EXPECT_EQ(one.placement().pinned(), one.shard() == shard.value) << one.shard();
    ask_for(simulation, fmt::format("release: {}", shard.value));
  });
}

TEST_P(BalancingSimulation, ADrainAndARebalanceSucceed) {
  play(2, [](Simulation& simulation, std::uint64_t round) {
    if (round == 1) return ask_for(simulation, "rebalance: true");
    const std::string node = simulation.world().pick(simulation.cluster().nodes()).id();
    ask_for(simulation, fmt::format("drain: '{}'", node));
    simulation.settle();
    ask_for(simulation, fmt::format("remove: '{}'", node));
  });
}

TEST_P(BalancingSimulation, ABackupSucceeds) {
  play(2, [](Simulation& simulation, std::uint64_t round) { Backup(simulation, round).run(); });
}

INSTANTIATE_TEST_SUITE_P(Factor, BalancingSimulation, ::testing::Values(0, 3));

}  // namespace
}  // namespace segue::simulation
