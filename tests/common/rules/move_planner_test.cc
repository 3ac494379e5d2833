#include "common/rules/move_planner.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "common/base/random.h"

namespace segue {
namespace {

class MovePlannerTest : public testing::Test {
 protected:
  using Moves = std::map<std::uint32_t, std::string>;

  void add_node(const std::string& id, const std::vector<std::uint64_t>& shard_mib) {
    available_[id] = UINT64_MAX;
    for (const std::uint64_t mib : shard_mib) shards_.push_back({id, id, mib << 20});
  }

  /// Balances the nodes, carries out the moves and returns them.
  Moves balance() {
    MovePlanner planner(shards_, available_);
    planner.avoid(avoided_);
    planner.balance();
    shards_ = planner.shards();
    Moves moves;
    for (std::uint32_t number = 0; number < shards_.size(); ++number) {
      MovePlanner::Shard& shard = shards_[number];
      if (shard.source != shard.destination) moves[number] = shard.source = shard.destination;
    }
    return moves;
  }

  std::vector<MovePlanner::Shard> shards_;
  std::map<std::string, std::uint64_t> available_;
  std::string avoided_;
};

TEST_F(MovePlannerTest, FillsANewNodeWithTheSmallestShards) {
  add_node("a", {9, 1, 8});
  add_node("b", {7, 6, 2});
  add_node("c", {});
  EXPECT_EQ(balance(), (Moves{{1, "c"}, {5, "c"}}));
}

TEST_F(MovePlannerTest, PrefersAShardOfWhichTheTargetHasAReplica) {
  add_node("a", {9, 1, 8});
  add_node("b", {});
  shards_[0].replicas = {"a", "b"};
  EXPECT_EQ(balance(), (Moves{{0, "b"}}));
}

TEST_F(MovePlannerTest, MovesALargeShardInsteadOfASmallOneToRelieveANode) {
  add_node("a", {1, 2, 1000, 1000});
  add_node("b", {});
  EXPECT_EQ(balance(), (Moves{{1, "b"}, {2, "b"}}));
}

TEST_F(MovePlannerTest, ExchangesShardsWhenOnlyTheBytesAreUneven) {
  add_node("a", {1000, 900});
  add_node("b", {5, 1});
  EXPECT_EQ(balance(), (Moves{{1, "b"}, {3, "a"}}));
}

TEST_F(MovePlannerTest, GivesNoShardToAnAvoidedNodeEvenIfItHasAReplica) {
  add_node("a", {1, 2, 3, 4});
  add_node("b", {});
  add_node("c", {5, 6});
  for (MovePlanner::Shard& shard : shards_) shard.replicas = {"a", "b", "c"};
  avoided_ = "b";
  EXPECT_EQ(balance(), (Moves{{0, "c"}}));
}

TEST_F(MovePlannerTest, ExchangesNoShardsWithAnAvoidedNode) {
  add_node("a", {1000, 900});
  add_node("b", {5, 1});
  for (const char* node : {"a", "b"}) {
    avoided_ = node;
    EXPECT_EQ(balance(), Moves{});
  }
}

TEST_F(MovePlannerTest, LeavesAnImbalanceThatNoMoveImproves) {
  add_node("a", {5000, 1});
  add_node("b", {1, 1});
  EXPECT_EQ(balance(), Moves{});
}

TEST_F(MovePlannerTest, FillsANodeOnlyAsFarAsItHasSpace) {
  add_node("a", {10, 10, 10, 10, 10, 10});
  add_node("b", {});
  available_["b"] = 15 << 20;
  EXPECT_EQ(balance().size(), 1u);
}

TEST_F(MovePlannerTest, ReachesEvenCountsAndThenMovesNothing) {
  for (std::uint64_t seed = 0; seed < 300; ++seed) {
    SCOPED_TRACE(seed);
    SeededRandom random(seed);
    shards_.clear();
    available_.clear();
    for (std::uint64_t node = 1 + random.below(8); node > 0; --node) {
      std::vector<std::uint64_t> sizes(random.below(12));
      for (std::uint64_t& size : sizes) size = random.below(1ull << random.below(14));
      add_node(std::to_string(node), sizes);
    }
    balance();
    const auto fewest = std::ssize(shards_) / std::ssize(available_);
    for (const auto& [node, bytes] : available_) {
      const auto count = std::ranges::count(shards_, node, &MovePlanner::Shard::source);
      ASSERT_TRUE(count == fewest || count == fewest + 1);
    }
    ASSERT_EQ(balance(), Moves{});
  }
}

}  // namespace
}  // namespace segue
