// Tests the rounds of automatic balancing.

#include "common/rules/balance_rules.h"

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>

#include "common/base/random.h"
#include "tests/fakes/model_cluster.h"

namespace segue {
namespace {

constexpr auto kPeriod = ModelCluster::kPeriod;

/// Four nodes with 16 shards of two replicas. The shards of n2 make it 80 % busy.
class BalanceRulesTest : public testing::Test {
 protected:
  BalanceRulesTest() { cluster_.set_work_on("n2", 0.2); }

  ModelCluster cluster_{4, 16, 2};
};

TEST_F(BalanceRulesTest, MovesOneShardAtATimeAndStatesWhy) {
  const std::optional<std::uint32_t> shard = cluster_.round();
  ASSERT_TRUE(shard);
  EXPECT_EQ(cluster_.record(*shard).move_reason(), "node n2 was 80 % busy, and the mean was 30 %");
  EXPECT_FALSE(is_pinned(cluster_.record(*shard)));
  cluster_.now += 10 * kPeriod;
  EXPECT_FALSE(cluster_.round());
  EXPECT_EQ(std::ranges::count_if(cluster_.state().placements(), &v1::ShardPlacement::has_move), 1);
}

TEST_F(BalanceRulesTest, PausesBetweenTwoMoves) {
  ASSERT_TRUE(cluster_.round());
  cluster_.finish_moves();
  cluster_.now += kPeriod / 10;
  EXPECT_FALSE(cluster_.round());
  cluster_.now += kPeriod / 10;
  EXPECT_TRUE(cluster_.round());
}

TEST_F(BalanceRulesTest, PausesAfterAnOperatorsChangeButNotAfterADryRun) {
  SeededRandom random(1);
  CatalogRules rules(random);
  const auto changes_catalog = [&](const std::string& text) {
    v1::CatalogOperation operation;
    *operation.mutable_change_cluster() = cluster_.reported();
    operation.mutable_change_cluster()->MergeFrom(text_proto<v1::ChangeClusterOp>(text));
    return !rules.decide(cluster_.state(), operation).changes.empty();
  };
  EXPECT_FALSE(changes_catalog("change {rebalance: true dry_run: true}"));
  EXPECT_TRUE(changes_catalog("is_automatic: true"));
  EXPECT_FALSE(changes_catalog("change {interrupts_balancing: true}"));
  cluster_.now += kPeriod / 10;
  EXPECT_FALSE(changes_catalog("is_automatic: true"));
  cluster_.now += kPeriod / 10;
  EXPECT_TRUE(changes_catalog("is_automatic: true"));
}

TEST_F(BalanceRulesTest, ATimeFromAWrongClockDoesNotStopIt) {
  ASSERT_TRUE(cluster_.round());
  cluster_.finish_moves();
  cluster_.now -= std::chrono::days(1);
  EXPECT_TRUE(cluster_.round());
}

TEST(BalanceRules, StartsOnlyForANodeThatIsBusyAndFarAboveTheMean) {
  const auto moves = [](double hot, double others) {
    ModelCluster cluster(4, 40);
    for (const auto& [id, node] : cluster.nodes)
      cluster.set_work_on(id, (id == "n2" ? hot : others) / 10);
    return cluster.round().has_value();
  };
  EXPECT_FALSE(moves(0.49, 0));
  EXPECT_TRUE(moves(0.51, 0));
  EXPECT_FALSE(moves(0.81, 0.6));
  EXPECT_TRUE(moves(0.83, 0.6));
}

TEST(BalanceRules, GoesOnToALowerThresholdOnlyAfterItsOwnMove) {
  ModelCluster cluster(4, 80);
  for (const auto& [id, node] : cluster.nodes) cluster.set_work_on(id, id == "n2" ? 0.04 : 0.03);
  cluster.carry_out("move {shard: 0 target: 'n3'} move {shard: 2 target: 'n1'}");
  EXPECT_EQ(cluster.run_rounds(3), 0);
  cluster.set_work_on("n2", 0.042);
  EXPECT_GE(cluster.run_rounds(3), 3);
  EXPECT_LT(cluster.peak_demand(), 1.1 * 0.66);
}

TEST(BalanceRules, LetsAMovedShardRestForSixPeriods) {
  ModelCluster cluster(2, 4);
  cluster.set_work_on("n2", 0.3);
  const std::optional<std::uint32_t> moved = cluster.round();
  ASSERT_TRUE(moved);
  cluster.finish_moves();
  // Only the way back can relieve its new node.
  cluster.carry_out("move {shard: 0 target: 'n1'} move {shard: 2 target: 'n1'}");
  cluster.set_work_on("n2", 0);
  cluster.shards[0].work = 0.4;
  EXPECT_EQ(cluster.run_rounds(5), 0);
  EXPECT_EQ(cluster.run_rounds(2), 1);
  EXPECT_EQ(cluster.record(*moved).node(), "n2");
}

TEST(BalanceRules, FillsAnAddedNodeOnceAndLeavesOtherCountsAlone) {
  for (const std::uint32_t factor : {0, 3}) {
    ModelCluster cluster(3, 12, factor);
    cluster.carry_out("add {id: 'n4' endpoint: 'ipc://n4'}");
    const std::optional<std::uint32_t> shard = cluster.round();
    ASSERT_TRUE(shard);
    EXPECT_EQ(cluster.record(*shard).move_reason(), "node n4 was added");
    EXPECT_EQ(cluster.run_rounds(2), 2);
    EXPECT_EQ(cluster.count_on("n4"), 3);
    EXPECT_FALSE(cluster.state().find_member("n4")->awaits_shards());
    cluster.carry_out(fmt::format("move {{shard: {} target: 'n1'}}", *shard));
    EXPECT_EQ(cluster.run_rounds(10), 0);
  }
}

/// Returns a cluster with even load, whose added node n4 has one shard and looks too slow for more.
ModelCluster cluster_with_slow_added_node() {
  ModelCluster cluster(3, 12);
  for (const char* node : {"n1", "n2", "n3"}) cluster.set_work_on(node, 0.1);
  cluster.carry_out("add {id: 'n4' endpoint: 'ipc://n4'}");
  EXPECT_TRUE(cluster.round());
  cluster.finish_moves();
  cluster.nodes["n4"].slowness = 3;
  return cluster;
}

TEST(BalanceRules, GoesOnFillingANodeThatWasOnlyBusyWithACopy) {
  ModelCluster cluster = cluster_with_slow_added_node();
  EXPECT_EQ(cluster.run_rounds(2), 0);
  cluster.nodes["n4"].slowness = 1;
  cluster.run_rounds(2);
  EXPECT_EQ(cluster.count_on("n4"), 3);
}

TEST(BalanceRules, DoesNotFillASlowNodeAtNight) {
  ModelCluster cluster = cluster_with_slow_added_node();
  EXPECT_EQ(cluster.run_rounds(7), 0);
  for (const char* node : {"n1", "n2", "n3", "n4"}) cluster.set_work_on(node, 0);
  EXPECT_EQ(cluster.run_rounds(2), 0);
}

TEST(BalanceRules, ARoundWithNothingToDoChangesNothing) {
  ModelCluster cluster(3, 2);
  cluster.carry_out("add {id: 'n4' endpoint: 'ipc://n4'}");
  EXPECT_EQ(cluster.run_rounds(1), 0);
  const CatalogIndex index = cluster.state().index();
  EXPECT_EQ(cluster.run_rounds(1), 0);
  EXPECT_EQ(cluster.state().index(), index);
}

TEST(BalanceRules, ARebalanceAwaitsMeasurementsOnlyIfItCouldUseThem) {
  ModelCluster cluster(3, 6);
  const auto awaits = [&](bool has_unmeasured_shard) {
    v1::ChangeClusterOp operation = cluster.reported();
    if (has_unmeasured_shard)
      operation.mutable_reports()->at("n1").mutable_load()->mutable_shards()->RemoveLast();
    return awaits_measurements(cluster.state(), operation);
  };
  EXPECT_FALSE(awaits(true));  // without traffic
  cluster.set_work_on("n2", 0.2);
  EXPECT_FALSE(awaits(false));
  EXPECT_TRUE(awaits(true));
  cluster.nodes["n3"].is_up = false;
  EXPECT_FALSE(awaits(true));
}

using Disruption = std::function<void(ModelCluster&)>;

Disruption changing(const std::string& text) {
  return [text](ModelCluster& cluster) { EXPECT_TRUE(cluster.change(text)) << text; };
}

Disruption editing(const std::function<void(v1::ShardPlacement&)>& change) {
  return [change](ModelCluster& cluster) { cluster.edit(2, change); };
}

/// Returns the events that also cancel a running move.
std::map<std::string, Disruption> interruptions() {
  return {{"absence", [](ModelCluster& cluster) { cluster.nodes["n4"].is_up = false; }},
          {"backup", [](ModelCluster& cluster) { cluster.nodes["n4"].backs_up = true; }},
          {"upgrade", [](ModelCluster& cluster) { cluster.disturbance = "mixed versions"; }},
          {"drain", changing("drain: 'n4'")},
          {"move", changing("move {shard: 0 target: 'n3'}")}};
}

TEST(BalanceRules, StartsNothingInADisturbedCluster) {
  std::map<std::string, Disruption> events = interruptions();
  events.insert({
      {"start", [](ModelCluster& cluster) { cluster.nodes["n4"].is_steady = false; }},
      {"alarm", [](ModelCluster& cluster) { cluster.refusing["n4"] = "memory"; }},
      {"failover", editing([](v1::ShardPlacement& record) { record.set_node("n4"); })},
      {"cleanup", editing([](v1::ShardPlacement& record) { record.set_previous_node("n4"); })},
      {"lag", editing([](v1::ShardPlacement& record) {
         record.mutable_replica_set()->mutable_replicas(1)->set_in_sync(false);
       })},
      {"rebuild", editing([](v1::ShardPlacement& record) {
         record.mutable_replica_set()->add_replicas()->set_node("n1");
       })},
  });
  for (const auto& [name, event] : events) {
    ModelCluster cluster(4, 16, 2);
    cluster.set_work_on("n2", 0.2);
    event(cluster);
    cluster.now += kPeriod;
    EXPECT_FALSE(cluster.round()) << name;
  }
}

TEST(BalanceRules, ARunningMoveGivesWay) {
  std::map<std::string, Disruption> events = interruptions();
  for (const char* text : {"interrupts_balancing: true", "release: 0", "shard_count: 17",
                           "add {id: 'n5' endpoint: 'ipc://n5'}"}) {
    events[text] = changing(text);
  }
  for (const auto& [name, event] : events) {
    ModelCluster cluster(4, 16, 2);
    cluster.set_work_on("n2", 0.2);
    const std::optional<std::uint32_t> shard = cluster.round();
    ASSERT_TRUE(shard);
    event(cluster);
    // A command cancels the move itself. Any other event needs a round.
    if (interruptions().contains(name)) cluster.round();
    EXPECT_FALSE(cluster.record(*shard).has_move()) << name;
  }
}

TEST_F(BalanceRulesTest, AShardRestsAfterACancelButNotAfterGivingWay) {
  const std::optional<std::uint32_t> shard = cluster_.round();
  ASSERT_TRUE(shard);
  ASSERT_TRUE(cluster_.change("interrupts_balancing: true"));
  cluster_.now += kPeriod;
  EXPECT_EQ(cluster_.round(), shard);
  ASSERT_TRUE(cluster_.change("cancel_move: " + std::to_string(*shard)));
  cluster_.now += kPeriod;
  EXPECT_NE(cluster_.round(), shard);
}

TEST(BalanceRules, RelievesASaturatedNodeAlthoughTheOthersLookNearlyAsBusy) {
  ModelCluster cluster(4, 32, 0);
  cluster.load_exponent = 0.1;
  for (const char* node : {"n1", "n3", "n4"}) cluster.set_work_on(node, 0.06);
  cluster.set_work_on("n2", 0.12);
  cluster.carry_out("rebalance: true");
  EXPECT_LE(cluster.count_on("n2"), 6);
}

TEST(BalanceRules, TellsASlowNodeFromOneWithSmallBatches) {
  ModelCluster cluster(4, 32, 0);
  cluster.load_exponent = 0.1;
  cluster.nodes["n2"].slowness = 2;
  for (const char* node : {"n1", "n2", "n3", "n4"}) cluster.set_work_on(node, 0.06);
  // All nodes have the same work and nearly the same load, but only n2 has no spare time.
  for (int pass = 0; pass < 3; ++pass) cluster.carry_out("rebalance: true");
  EXPECT_GE(cluster.count_on("n2"), 4);
  EXPECT_LE(cluster.count_on("n2"), 5);
  EXPECT_TRUE(cluster.carry_out("rebalance: true").empty());
}

TEST(BalanceRules, ResumesAFillWhenTheShardsHaveRested) {
  ModelCluster cluster(2, 12, 0);
  for (const char* text :
       {"add {id: 'n3' endpoint: 'ipc://n3'} drain: 'n2'", "add {id: 'n4' endpoint: 'ipc://n4'}"}) {
    ASSERT_TRUE(cluster.change(text));
    cluster.finish_moves();
  }
  cluster.run_rounds(3);
  EXPECT_LT(cluster.count_on("n4"), 4);
  cluster.run_rounds(6);
  EXPECT_EQ(cluster.count_on("n4"), 4);
}

TEST_F(BalanceRulesTest, ADryRunOrARefusedChangeLeavesTheMoveAlone) {
  ASSERT_TRUE(cluster_.round());
  EXPECT_TRUE(cluster_.change("drain: 'n4' dry_run: true"));
  EXPECT_FALSE(cluster_.change("drain: 'n9'"));
  EXPECT_TRUE(cluster_.automatic_move());
}

TEST_F(BalanceRulesTest, AnOperatorTakesOverTheSameMove) {
  const std::optional<std::uint32_t> shard = cluster_.round();
  ASSERT_TRUE(shard);
  const std::string target = cluster_.record(*shard).move().target();
  ASSERT_TRUE(cluster_.change(fmt::format("move {{shard: {} target: '{}'}}", *shard, target)));
  cluster_.nodes["n4"].backs_up = true;
  cluster_.round();
  EXPECT_EQ(cluster_.record(*shard).move().target(), target);
  EXPECT_TRUE(is_pinned(cluster_.record(*shard)));
  EXPECT_FALSE(cluster_.automatic_move());
}

TEST_F(BalanceRulesTest, AMoveWhoseTargetLeadsAlreadyIsNotTurnedBack) {
  const std::optional<std::uint32_t> shard = cluster_.round();
  ASSERT_TRUE(shard);
  cluster_.edit(*shard,
                [](v1::ShardPlacement& record) { record.set_node(record.move().target()); });
  ASSERT_TRUE(cluster_.change("interrupts_balancing: true"));
  EXPECT_EQ(cluster_.automatic_move(), shard);
}

TEST(BalanceRules, ItsMoveTakesNoSpaceFromAnOperator) {
  ModelCluster cluster(2, 6);
  for (const std::uint32_t shard : {1, 3, 5}) cluster.shards[shard] = {.work = 0.3, .bytes = 60};
  cluster.nodes["n1"].disk_bytes = 100;
  const std::optional<std::uint32_t> shard = cluster.round();
  ASSERT_TRUE(shard);
  EXPECT_TRUE(cluster.change(fmt::format("move {{shard: {} target: 'n1'}}", (*shard + 2) % 6)));
}

TEST_F(BalanceRulesTest, ADrainedNodeDoesNotStopItForEver) {
  cluster_.carry_out("drain: 'n4'");
  cluster_.nodes["n4"].is_up = false;
  EXPECT_GT(cluster_.run_rounds(1), 0);
  EXPECT_EQ(cluster_.count_on("n4"), 0);
}

}  // namespace
}  // namespace segue
