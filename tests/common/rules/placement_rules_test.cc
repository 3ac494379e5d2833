#include "common/rules/placement_rules.h"

#include <fmt/format.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>

namespace segue {
namespace {

/// Nodes n1 (the catalog leader), n2 and n3 own six shards of 100 bytes in turn.
class PlacementRulesTest : public testing::Test {
 protected:
  PlacementRulesTest() {
    apply("cluster_created {shard_count: 6}");
    for (std::uint32_t shard = 0; shard < 6; ++shard) {
      const std::string node = fmt::format("n{}", shard % 3 + 1);
      apply(fmt::format("node_set {{id: '{0}' endpoint: 'ipc://{0}' catalog_term: {1:d}}}", node,
                        node == "n1"));
      apply(fmt::format("shard_assigned {{shard: {} node: '{}'}}", shard, node));
      reports(node).set_available_bytes(1000);
      v1::ShardReport& report = *reports(node).add_shards();
      report.set_shard(shard);
      report.set_bytes(100);
    }
    operation_.set_default_bytes_per_second(7);
  }

  template <typename Message>
  static Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
  }
  void apply(const v1::CatalogChange& step) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    *entry.add_changes() = step;
    state_.apply(entry);
  }
  void apply(const std::string& text) { apply(parse<v1::CatalogChange>(text)); }
  Status commit(const Status& status) {
    EXPECT_TRUE(status.is_ok() || decision_.changes.empty());
    for (const v1::CatalogChange& step : decision_.changes) apply(step);
    return status;
  }
  Status change(const std::string& text) {
    decision_ = CatalogDecision();
    *operation_.mutable_change() = parse<v1::ClusterChange>(text);
    return commit(decide_change_cluster(state_, operation_, refusing_, decision_));
  }
  Status swap(const std::string& text) {
    decision_ = CatalogDecision();
    return commit(decide_swap_placement(state_, parse<v1::ShardPlacement>(text), decision_));
  }
  void expect_refusal(const std::string& text, const std::string& reason) {
    const Status status = change(text);
    EXPECT_NE(status.message().find(reason), std::string::npos) << text << ": " << status.message();
  }
  v1::ShardReports& reports(const std::string& node) {
    return (*operation_.mutable_reports())[node];
  }
  /// Returns one character per shard: the number of its move's target, or '-'.
  std::string targets() const {
    std::string text;
    for (const auto& record : state_.placements())
      text += record.has_move() ? record.move().target().back() : '-';
    return text;
  }

  CatalogState state_;
  v1::ChangeClusterOp operation_;
  RefusingNodes refusing_;
  CatalogDecision decision_;
};

TEST_F(PlacementRulesTest, RefusesUnsafeChanges) {
  expect_refusal("remove: 'n2'", "owns 2 shards");
  expect_refusal("drain: ['n1', 'n2', 'n3']", "last active node");
  expect_refusal("drain: 'n9'", "not a member");
  expect_refusal("remove: 'n9'", "not a member");
  expect_refusal("move {shard: 0 target: 'n9'}", "not a member");
  expect_refusal("move {shard: 65536 target: 'n2'}", "no shard 65536");
  expect_refusal("cancel_move: 6", "no shard 6");
  expect_refusal("drain: 'n2' move {shard: 0 target: 'n2'}", "is draining");
  expect_refusal("add {id: 'n1' endpoint: 'ipc://other'}", "already a member");
  expect_refusal("add {id: 'n4' endpoint: 'ipc://n1'}", "already a member");
  expect_refusal("add {id: '../n4' endpoint: 'ipc://n4'}", "expected");
  apply("node_set {id: 'n4' catalog_term: 2}");
  expect_refusal("remove: 'n4'", "leads the catalog");
}

TEST_F(PlacementRulesTest, CountsQueuedMovesAsUsedSpace) {
  reports("n2").set_available_bytes(150);
  reports("n3").set_available_bytes(0);
  expect_refusal("drain: 'n1'", "has space");
  ASSERT_TRUE(change("move {shard: 0 target: 'n2'}"));
  EXPECT_TRUE(change("move {shard: 0 target: 'n2'}"));
  expect_refusal("move {shard: 3 target: 'n2'}", "no space");
}

TEST_F(PlacementRulesTest, ANewNodeDoesNotTakeTheShardsOfTheExclusiveQueues) {
  ASSERT_TRUE(change("add {id: 'n4' endpoint: 'ipc://n4'} rebalance: true"));
  EXPECT_EQ(targets(), "---4--");
}

TEST_F(PlacementRulesTest, PlansNoMovesForANodeThatIsDown) {
  operation_.mutable_reports()->erase("n2");
  for (const char* text : {"drain: 'n2'", "rebalance: true", "move {shard: 0 target: 'n2'}",
                           "move {shard: 1 target: 'n1'}"}) {
    expect_refusal(text, "n2 is down");
  }
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "3--3--");
}

TEST_F(PlacementRulesTest, ARepeatedDrainReplacesATargetThatIsDown) {
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "2--3--");
  operation_.mutable_reports()->erase("n2");
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "3--3--");
}

TEST_F(PlacementRulesTest, ADrainUsesARefusingNodeOnlyIfNoOtherHasSpace) {
  refusing_["n2"] = "memory";
  reports("n3").set_available_bytes(150);
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "3--2--");
  reports("n3").set_available_bytes(1000);
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "3--3--");
}

TEST_F(PlacementRulesTest, ARebalanceAndAddedShardsAvoidARefusingNode) {
  refusing_["n2"] = "memory";
  ASSERT_TRUE(change("shard_count: 12 rebalance: true"));
  EXPECT_EQ(targets(), "------------");
  EXPECT_EQ(std::ranges::count(state_.placements(), "n2", &v1::ShardPlacement::node), 2);
  refusing_.clear();
  ASSERT_TRUE(change("rebalance: true"));
  EXPECT_EQ(std::ranges::count(targets(), '2'), 2);
}

TEST_F(PlacementRulesTest, AMoveToARefusingNodeFailsWhileAnotherNodeAccepts) {
  ASSERT_TRUE(change("move {shard: 3 target: 'n2'}"));
  refusing_["n2"] = "memory: full";
  expect_refusal("move {shard: 0 target: 'n2'}", "node n2 refuses publishes (memory: full)");
  EXPECT_TRUE(change("move {shard: 3 target: 'n2'}"));
  EXPECT_TRUE(change("move {shard: 1 target: 'n2'}"));
  refusing_["n1"] = "memory: full";
  refusing_["n3"] = "memory: full";
  EXPECT_TRUE(change("move {shard: 0 target: 'n2'}"));
}

TEST_F(PlacementRulesTest, DrainsRedirectMovesAndCanBeCancelled) {
  ASSERT_TRUE(change("move {shard: 1 target: 'n1'}"));
  ASSERT_TRUE(change("drain: 'n1'"));
  EXPECT_EQ(targets(), "2--3--");
  EXPECT_EQ(state_.leader().id(), "n1");
  ASSERT_TRUE(change("drain: 'n2'"));
  EXPECT_EQ(targets(), "33-33-");
  ASSERT_TRUE(change("cancel_drain: 'n1'"));
  EXPECT_EQ(targets(), "-3--3-");
}

TEST_F(PlacementRulesTest, DryRunsAndRepeatsReturnThePlanWithoutChanges) {
  const std::string replace = "add {id: 'n4' endpoint: 'ipc://n4'} drain: 'n1' rebalance: true";
  ASSERT_TRUE(change(replace + " dry_run: true"));
  EXPECT_TRUE(decision_.changes.empty());
  const std::string plan = decision_.plan.DebugString();
  ASSERT_TRUE(change(replace));
  EXPECT_EQ(targets(), "4--4--");
  ASSERT_TRUE(change(replace));
  EXPECT_TRUE(decision_.changes.empty());
  EXPECT_EQ(decision_.plan.moves_size(), 2);
  EXPECT_EQ(decision_.plan.DebugString(), plan);
}

TEST_F(PlacementRulesTest, KeepsANodeUntilItsMovesHaveFinished) {
  ASSERT_TRUE(change("add {id: 'n4' endpoint: 'ipc://n4'} move {shard: 0 target: 'n4'}"));
  expect_refusal("remove: 'n4'", "move of shard 0");
  apply("shard_assigned {node: 'n1' previous_node: 'n4'}");
  expect_refusal("remove: 'n4'", "move of shard 0");
  ASSERT_TRUE(swap("node: 'n1' version: 1"));
  EXPECT_TRUE(change("remove: 'n4'"));
  EXPECT_TRUE(change("remove: 'n4'"));
  expect_refusal("cancel_drain: 'n4'", "not a member");
  ASSERT_TRUE(change("add {id: 'n4' endpoint: 'ipc://elsewhere' catalog_term: 9}"));
  EXPECT_EQ(state_.find_member("n4")->state(), v1::NodeMember::STATE_ACTIVE);
  EXPECT_EQ(state_.leader().id(), "n1");
}

TEST_F(PlacementRulesTest, PromotesOnlyTheCopyOfTheRunningMove) {
  ASSERT_TRUE(change("move {shard: 0 target: 'n2'}"));
  EXPECT_FALSE(swap("node: 'n2' version: 2 epoch: 1"));
  ASSERT_TRUE(swap("node: 'n1' version: 2 move {target: 'n2' copy: 5}"));
  EXPECT_FALSE(swap("node: 'n3' version: 3 epoch: 1 copy: 5"));
  EXPECT_FALSE(swap("node: 'n2' version: 3 epoch: 1 copy: 6"));
  EXPECT_FALSE(swap("node: 'n2' version: 3 epoch: 0 copy: 5"));
  EXPECT_FALSE(swap("node: 'n2' version: 4 epoch: 1 copy: 5"));
  EXPECT_TRUE(swap("node: 'n2' version: 3 epoch: 1 copy: 5"));
  EXPECT_TRUE(swap("node: 'n2' version: 3 epoch: 1 copy: 5"));
  EXPECT_TRUE(change("cancel_move: 0"));
  EXPECT_EQ(state_.placements()[0].version(), 3u);
}

TEST_F(PlacementRulesTest, ANewRateOrACancelEndsTheRunningAttempt) {
  const v1::ShardPlacement& record = state_.placements()[0];
  ASSERT_TRUE(change("move {shard: 0 target: 'n2'}"));
  EXPECT_EQ(record.move().bytes_per_second(), 7u);
  ASSERT_TRUE(
      swap("node: 'n1' version: 2 move {target: 'n2' copy: 5 bytes_per_second: 8 pins: true}"));
  ASSERT_TRUE(change("move {shard: 0 target: 'n2'}"));
  EXPECT_EQ(record.move().copy(), 5u);
  ASSERT_TRUE(change("move {shard: 0 target: 'n2'} bytes_per_second: 0"));
  EXPECT_EQ(record.move().ShortDebugString(), "target: \"n2\" pins: true");
  ASSERT_TRUE(swap("node: 'n1' version: 4 move {target: 'n2' copy: 6}"));
  ASSERT_TRUE(change("cancel_move: 0"));
  EXPECT_FALSE(swap("node: 'n2' version: 5 epoch: 1 copy: 6"));
}

/// The shards have two replicas, on their home and the next node. n2 is dead, so n3 leads its
/// shards.
class ReplicatedPlacementTest : public PlacementRulesTest {
 protected:
  ReplicatedPlacementTest() {
    for (std::uint32_t shard = 0; shard < 6; ++shard) {
      const std::uint32_t home = shard % 3 + 1;
      place(shard, home, home == 2 ? 3 : home, home % 3 + 1);
    }
    operation_.mutable_reports()->erase("n2");
  }

  void place(std::uint32_t shard, std::uint32_t home, std::uint32_t leader, std::uint32_t other) {
    apply(fmt::format(
        "shard_assigned {{shard: {0} mode: MODE_REPLICATED home: 'n{1}' node: 'n{2}' "
        "replica_set {{factor: 2 replicas {{node: 'n{1}'}} replicas {{node: 'n{3}'}}}}}}",
        shard, home, leader, other));
  }
};

TEST_F(ReplicatedPlacementTest, AFailoverDoesNotUnbalanceThePlan) {
  reports("n2").set_available_bytes(1000);
  ASSERT_TRUE(change("rebalance: true"));
  EXPECT_EQ(targets(), "------");
}

TEST_F(ReplicatedPlacementTest, AMoveToTheCurrentLeaderChangesOnlyTheTarget) {
  ASSERT_TRUE(change("move {shard: 1 target: 'n3'}"));
  EXPECT_EQ(targets(), "-3----");
  EXPECT_EQ(state_.placements()[1].home(), "n2");
  EXPECT_EQ(state_.placements()[1].replica_set().replicas_size(), 2);
  ASSERT_TRUE(change("cancel_move: 1"));
  EXPECT_EQ(targets(), "------");
}

TEST_F(ReplicatedPlacementTest, ANodeWithAReplicaNeedsNoSpace) {
  reports("n1").set_available_bytes(0);
  reports("n3").set_available_bytes(0);
  ASSERT_TRUE(change("move {shard: 2 target: 'n1'}"));
  EXPECT_EQ(decision_.plan.moves(0).bytes(), 0u);
  expect_refusal("move {shard: 0 target: 'n3'}", "no space");
}

TEST_F(ReplicatedPlacementTest, ADeadNodeCanBeDrainedAndThenRemoved) {
  ASSERT_TRUE(change("drain: 'n2'"));
  EXPECT_EQ(decision_.plan.moves_size(), 2);
  for (const std::uint32_t shard : {1, 4}) place(shard, 3, 3, 1);
  expect_refusal("remove: 'n2'", "has 2 replicas");
  for (const std::uint32_t shard : {0, 3}) place(shard, 1, 1, 3);
  EXPECT_TRUE(change("remove: 'n2'"));
}

TEST_F(ReplicatedPlacementTest, KeepsAsManyActiveNodesAsTheFactor) {
  expect_refusal("drain: ['n1', 'n2']", "needs 2 replicas; first add a node");
  EXPECT_TRUE(change("drain: ['n1', 'n2'] add {id: 'n4' endpoint: 'ipc://n4'}"));
}

TEST_F(ReplicatedPlacementTest, NodesCannotSwapThePlacement) {
  EXPECT_EQ(swap("shard: 0 node: 'n1' version: 1").code(), Code::kPreconditionFailed);
  apply("shard_assigned {shard: 0 node: 'n1' mode: MODE_NEW}");
  EXPECT_EQ(swap("shard: 0 node: 'n1' version: 1").code(), Code::kPreconditionFailed);
}

}  // namespace
}  // namespace segue
