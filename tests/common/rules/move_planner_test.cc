// Tests the plans of an operator's commands. See balance_rules_test.cc for automatic moves.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <ranges>
#include <set>
#include <string>
#include <vector>

#include "tests/fakes/model_cluster.h"

namespace segue {
namespace {

using testing::UnorderedElementsAre;

constexpr std::uint64_t kOneMiB = 1 << 20;

/// Returns an idle cluster without replicas, whose nodes have shards of the given sizes in MiB.
std::unique_ptr<ModelCluster> storing(const std::vector<std::vector<std::uint64_t>>& nodes) {
  auto cluster = std::make_unique<ModelCluster>(
      static_cast<std::uint32_t>(nodes.size()),
      static_cast<std::uint32_t>(std::ranges::distance(nodes | std::views::join)));
  std::uint32_t shard = 0;
  for (std::size_t node = 0; node < nodes.size(); ++node) {
    for (const std::uint64_t mib : nodes[node]) {
      cluster->shards[shard].bytes = mib * kOneMiB;
      cluster->place(shard++, {ModelCluster::name(node)});
    }
  }
  return cluster;
}

// ---- Counts and bytes

TEST(MovePlanner, FillsANewNodeWithTheSmallestShards) {
  EXPECT_EQ(storing({{9, 1, 8}, {7, 6, 2}, {}})->carry_out(kRebalance),
            (Moves{{1, "n3"}, {5, "n3"}}));
}

TEST(MovePlanner, FillsANodeWithAShardOfWhichItHasAReplica) {
  ModelCluster cluster(3, 4, 2);
  for (const std::uint32_t shard : {0, 1}) cluster.place(shard, {"n1", "n3"});
  cluster.place(2, {"n1", "n2"});
  cluster.place(3, {"n3", "n1"});
  cluster.shards[2].bytes = 9 * kOneMiB;
  EXPECT_EQ(cluster.carry_out(kRebalance), (Moves{{2, "n2"}}));
}

TEST(MovePlanner, SpreadsLargeShardsAlthoughTheCountsAreEven) {
  const auto cluster = storing({{1000, 900}, {5, 1}});
  cluster->carry_out(kRebalance);
  EXPECT_NE(cluster->record(0).node(), cluster->record(1).node());
  EXPECT_EQ(cluster->count_on("n1"), 2);
}

TEST(MovePlanner, MovesNoBytesToANodeThatRefusesPublishes) {
  const auto cluster = storing({{1000, 900}, {5, 1}});
  cluster->refusing["n2"] = "memory";
  EXPECT_EQ(cluster->carry_out(kRebalance), Moves{});
}

TEST(MovePlanner, GivesNoShardToARefusingNodeEvenIfItHasAReplica) {
  ModelCluster cluster(3, 6, 3);
  for (const std::uint32_t shard : {1, 4}) cluster.place(shard, {"n1", "n2", "n3"});
  cluster.refusing["n2"] = "memory";
  EXPECT_EQ(cluster.carry_out(kRebalance).size(), 0U);
  cluster.refusing.clear();
  EXPECT_EQ(cluster.carry_out(kRebalance).size(), 2U);
}

TEST(MovePlanner, LeavesAnImbalanceOfBytesThatNoMoveImproves) {
  EXPECT_EQ(storing({{5000, 1}, {1, 1}})->carry_out(kRebalance), Moves{});
}

TEST(MovePlanner, FillsANodeOnlyAsFarAsItHasSpace) {
  const auto cluster = storing({{1, 1, 1, 1, 1, 1}, {}});
  cluster->nodes["n2"].disk_bytes = 2 * kOneMiB;
  EXPECT_LE(cluster->carry_out(kRebalance).size(), 1U);
  EXPECT_EQ(cluster->carry_out(kRebalance), Moves{});
}

TEST(MovePlanner, GivesASmallerDiskLessDataAndKeepsItThatWay) {
  ModelCluster cluster(3, 24);
  for (ModelCluster::Shard& shard : cluster.shards) shard.bytes = 1000 * kOneMiB;
  for (auto& [id, node] : cluster.nodes) node.disk_bytes = (id == "n3" ? 9'000 : 25'000) * kOneMiB;
  cluster.carry_out(kRebalance);
  EXPECT_LE(cluster.count_on("n3"), 4);
  EXPECT_GE(cluster.count_on("n3"), 3);
  for (const char* text : {kRebalance, kApply}) EXPECT_EQ(cluster.carry_out(text), Moves{});
}

// ---- Load

TEST(MovePlanner, SpreadsBusyShardsHoweverLightTheLoad) {
  for (const double work : {0.002, 0.2, 0.6}) {
    ModelCluster cluster(4, 16);
    cluster.set_work_on("n2", work);
    EXPECT_EQ(cluster.carry_out(kRebalance).size(), 3U) << work;
    EXPECT_NEAR(cluster.peak_demand(), work, 0.001);
    EXPECT_EQ(cluster.carry_out(kRebalance), Moves{}) << work;
  }
}

TEST(MovePlanner, ADryRunShowsTheLoadsBeforeAndAfter) {
  ModelCluster cluster(2, 4);
  cluster.set_work_on("n2", 0.4);
  const v1::ClusterChangeOk plan = cluster.change("rebalance: true dry_run: true").value();
  EXPECT_TRUE(std::ranges::none_of(cluster.state().placements(), &v1::ShardPlacement::has_move));
  ASSERT_EQ(plan.loads_size(), 2);
  EXPECT_EQ(plan.loads(1).node(), "n2");
  EXPECT_NEAR(plan.loads(0).before(), 0, 0.01);
  EXPECT_NEAR(plan.loads(1).before(), 0.8, 0.01);
  for (const v1::PlannedLoad& load : plan.loads()) EXPECT_NEAR(load.after(), 0.4, 0.01);
  cluster.set_work_on("n2", 0);
  EXPECT_EQ(cluster.change(kRebalance)->loads_size(), 0);
}

TEST(MovePlanner, MovesNothingForAGainOfUnderFivePercent) {
  ModelCluster cluster(2, 4);
  cluster.shards[1].work = 0.8;
  cluster.shards[3].work = 0.03;
  EXPECT_EQ(cluster.carry_out(kRebalance), Moves{});
  cluster.shards[3].work = 0.06;
  EXPECT_EQ(cluster.carry_out(kRebalance).size(), 1U);
}

TEST(MovePlanner, ExchangesTwoShardsIfNeitherMoveHelpsAlone) {
  ModelCluster cluster(2, 4);
  cluster.set_work_on("n1", 0.4);
  cluster.shards[1].work = 0.2;
  cluster.shards[3].work = 0.2;
  EXPECT_EQ(cluster.carry_out(kRebalance).size(), 2U);
  EXPECT_NEAR(cluster.peak_demand(), 0.6, 0.01);
}

TEST(MovePlanner, GivesANodeWithHalfTheSpeedHalfTheWork) {
  for (const bool has_quota : {true, false}) {
    ModelCluster cluster(3, 30);
    for (auto& [id, node] : cluster.nodes) {
      const double speed = id == "n3" ? 0.02 : 0.04;
      (has_quota ? node.cpu_quota : node.slowness) = has_quota ? speed : 1 / speed;
    }
    for (ModelCluster::Shard& shard : cluster.shards) shard.work = 0.0018;
    cluster.carry_out(kRebalance);
    // Without quotas, the planner assumes that a shard costs its target as much as its source.
    if (!has_quota) cluster.carry_out(kRebalance);
    EXPECT_EQ(cluster.count_on("n3"), 6) << has_quota;
    EXPECT_EQ(cluster.carry_out(kRebalance), Moves{}) << has_quota;
  }
}

TEST(MovePlanner, PrefersAHandoverAndStatesTheReplicas) {
  ModelCluster cluster(4, 8, 2);
  for (const std::uint32_t shard : {1, 5}) cluster.place(shard, {"n2", shard == 1 ? "n3" : "n4"});
  for (ModelCluster::Shard& shard : cluster.shards) shard.bytes = 100 * kOneMiB;
  // With this much other work, n2 can stay a follower of its shards and still be near the mean.
  cluster.shards[4].work = 0.3;
  cluster.set_work_on("n2", 0.35);
  const std::optional<std::uint32_t> shard = cluster.round();
  ASSERT_TRUE(shard);
  const v1::ShardMove& move = cluster.record(*shard).move();
  EXPECT_EQ(move.target(), cluster.holders(*shard).back());
  EXPECT_THAT(move.replicas(), UnorderedElementsAre("n2", move.target()));
}

TEST(MovePlanner, PlansNoBytesOnlyForAMoveThatKeepsTheReplicas) {
  ModelCluster cluster(4, 4, 2);
  cluster.shards[0].bytes = kOneMiB;
  EXPECT_EQ(cluster.change("move {shard: 0 target: 'n2'}")->moves(0).bytes(), 0U);
  EXPECT_THAT(cluster.record(0).move().replicas(), UnorderedElementsAre("n1", "n2"));
  EXPECT_EQ(cluster.change("move {shard: 0 target: 'n3'}")->moves(0).bytes(), kOneMiB);
  EXPECT_THAT(cluster.record(0).move().replicas(), UnorderedElementsAre("n3", "n2"));
  cluster.finish_moves();
  EXPECT_THAT(cluster.record(0).kept_replicas(), UnorderedElementsAre("n3", "n2"));
  EXPECT_EQ(cluster.change("move {shard: 0 target: 'n2'}")->moves(0).bytes(), 0U);
  cluster.finish_moves();
  EXPECT_EQ(cluster.change("drain: 'n2'")->moves(0).bytes(), kOneMiB);
  EXPECT_TRUE(cluster.record(0).move().replicas().empty());
  EXPECT_TRUE(cluster.record(0).kept_replicas().empty());
}

TEST(MovePlanner, KeepsAShardInAllOfItsZones) {
  ModelCluster cluster(6, 6, 3);
  for (std::uint32_t node = 0; node < 6; ++node)
    cluster.nodes[ModelCluster::name(node)].zone = std::to_string(node % 3);
  ASSERT_TRUE(cluster.change("move {shard: 0 target: 'n4'}"));
  EXPECT_THAT(cluster.record(0).move().replicas(), UnorderedElementsAre("n4", "n2", "n3"));
  ASSERT_TRUE(cluster.change("move {shard: 0 target: 'n5'}"));
  EXPECT_THAT(cluster.record(0).move().replicas(), UnorderedElementsAre("n1", "n5", "n3"));
}

TEST(MovePlanner, MovesTheCatalogsShardLast) {
  ModelCluster cluster(3, 6, 3);
  cluster.set_work_on("n1", 0.3);
  const Moves moves = cluster.carry_out(kRebalance);
  EXPECT_TRUE(moves.contains(3));
  EXPECT_FALSE(moves.contains(0));
}

TEST(MovePlanner, RelievesNoNodeOntoADiskThatWouldBeNearlyFull) {
  ModelCluster cluster(2, 4);
  cluster.set_work_on("n1", 0.4);
  for (const std::uint32_t shard : {0, 2}) cluster.shards[shard].bytes = 71 * kOneMiB;
  cluster.nodes["n2"].disk_bytes = 100 * kOneMiB;
  EXPECT_EQ(cluster.carry_out(kRebalance), Moves{});
  cluster.shards[2].bytes = 69 * kOneMiB;
  EXPECT_EQ(cluster.carry_out(kRebalance), (Moves{{2, "n2"}}));
}

TEST(MovePlanner, NeverTakesTheLastShardOfANode) {
  ModelCluster cluster(2, 2);
  cluster.shards[1].work = 0.05;
  cluster.nodes["n2"].cpu_quota = 0.1;
  EXPECT_EQ(cluster.carry_out(kRebalance), Moves{});
}

// ---- Deployments

TEST(MovePlanner, ADeploymentAtNightKeepsThePlacementOfTheDay) {
  ModelCluster cluster(4, 16);
  cluster.set_work_on("n2", 0.2);
  ASSERT_EQ(cluster.carry_out(kRebalance).size(), 3U);
  cluster.now += 12 * std::chrono::hours(1);
  for (ModelCluster::Shard& shard : cluster.shards) shard.work = 0;
  EXPECT_EQ(cluster.carry_out(kApply), Moves{});
  cluster.set_work_on("n1", 0.05);
  EXPECT_EQ(cluster.carry_out(kApply), Moves{});
  cluster.set_work_on("n1", 0);
  EXPECT_EQ(cluster.carry_out(kRebalance).size(), 3U);
  EXPECT_EQ(cluster.count_on("n2"), 4);
}

TEST(MovePlanner, ADeploymentRelievesOnlyALastingOverload) {
  ModelCluster cluster(4, 16);
  cluster.set_work_on("n2", 0.2);
  cluster.nodes["n2"].is_steady = false;
  EXPECT_EQ(cluster.carry_out(kApply), Moves{});
  cluster.nodes["n2"].is_steady = true;
  EXPECT_EQ(cluster.carry_out(kApply).size(), 3U);
}

TEST(MovePlanner, ADeploymentFillsANodeThatIsAddedOrReturnsFromADrain) {
  for (const double work : {0.0, 0.05}) {
    ModelCluster cluster(3, 12);
    for (ModelCluster::Shard& shard : cluster.shards) shard.work = work;
    cluster.carry_out("add {id: 'n4' endpoint: 'ipc://n4'}");
    cluster.carry_out("move {shard: 11 target: 'n4'}");
    EXPECT_EQ(cluster.carry_out(kApply).size(), 2U) << work;
    cluster.carry_out("drain: 'n4'");
    EXPECT_EQ(cluster.carry_out(std::string("cancel_drain: 'n4' ") + kApply).size(), 3U) << work;
    EXPECT_EQ(cluster.carry_out(kApply), Moves{}) << work;
    EXPECT_FALSE(cluster.state().find_member("n4")->awaits_shards()) << work;
  }
}

// ---- Drains and pins

TEST(MovePlanner, ADrainGivesBusyShardsToTheIdlestNodes) {
  ModelCluster cluster(4, 8);
  cluster.set_work_on("n1", 0.2);
  cluster.shards[1].work = 0.5;
  EXPECT_THAT(cluster.carry_out("drain: 'n1'") | std::views::values | std::ranges::to<std::set>(),
              UnorderedElementsAre("n3", "n4"));
}

TEST(MovePlanner, ADrainFillsADiskBeyondItsShareOnlyIfItMust) {
  const auto cluster = storing({{40, 40, 40}, {1}, {1}});
  cluster->nodes["n2"].disk_bytes = 50 * kOneMiB;
  cluster->nodes["n3"].disk_bytes = 120 * kOneMiB;
  cluster->carry_out("drain: 'n1'");
  EXPECT_EQ(cluster->count_on("n3"), 3);
  EXPECT_EQ(cluster->count_on("n2"), 2);
}

TEST(MovePlanner, AManualMoveStaysUntilItIsReleased) {
  ModelCluster cluster(2, 4);
  cluster.set_work_on("n2", 0.4);
  cluster.carry_out("move {shard: 1 target: 'n1'} move {shard: 3 target: 'n1'}");
  cluster.now += 10 * ModelCluster::kPeriod;
  for (const char* text : {kRebalance, kApply}) {
    const Moves moves = cluster.carry_out(text);
    EXPECT_FALSE(moves.contains(1) || moves.contains(3)) << text;
  }
  EXPECT_EQ(cluster.run_rounds(1), 0);
  EXPECT_EQ(cluster.carry_out("release: 3"), Moves{});
  EXPECT_TRUE(cluster.record(1).pinned());
  EXPECT_EQ(cluster.carry_out(kRebalance), (Moves{{3, "n2"}}));
  EXPECT_FALSE(cluster.record(3).pinned());
  EXPECT_EQ(cluster.change("release: 4").status().code(), Code::kNotFound);
}

TEST(MovePlanner, AMoveToTheShardsOwnNodeOnlyPinsIt) {
  ModelCluster cluster(2, 4);
  EXPECT_EQ(cluster.carry_out("move {shard: 1 target: 'n2'}"), Moves{});
  EXPECT_TRUE(cluster.record(1).pinned());
}

TEST(MovePlanner, ACancelledOrReleasedMovePinsNothing) {
  ModelCluster cluster(2, 4);
  ASSERT_TRUE(cluster.change("move {shard: 1 target: 'n1'} move {shard: 3 target: 'n1'}"));
  cluster.carry_out("cancel_move: 1 release: 3");
  EXPECT_EQ(cluster.count_on("n1"), 3);
  EXPECT_TRUE(std::ranges::none_of(cluster.state().placements(), is_pinned));
}

TEST(MovePlanner, ADrainReleasesThePinsOfTheShardsThatItHasMoved) {
  ModelCluster cluster(2, 4);
  cluster.carry_out("move {shard: 1 target: 'n2'}");
  ASSERT_TRUE(cluster.change("drain: 'n2'"));
  cluster.carry_out("cancel_drain: 'n2'");
  EXPECT_TRUE(cluster.record(1).pinned());
  EXPECT_EQ(cluster.carry_out("drain: 'n2'").size(), 2U);
  EXPECT_FALSE(cluster.record(1).pinned());
}

}  // namespace
}  // namespace segue
