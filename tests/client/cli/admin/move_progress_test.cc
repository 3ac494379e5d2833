#include "client/cli/admin/move_progress.h"

#include <gtest/gtest.h>

#include "client/cli/admin/change_report.h"

namespace segue::cli {
namespace {

/// Node n1 is draining, and its only shard is queued to move to n2.
class MoveProgressTest : public testing::Test {
 protected:
  MoveProgressTest() {
    cluster_.catalog_available = true;
    cluster_.catalog_leader = "n1";
    cluster_.nodes = {{.id = "n1", .endpoint = "", .connected = true, .draining = true},
                      {.id = "n2", .endpoint = "", .connected = true}};
    cluster_.shards = {{.node = "n1", .move_target = "n2", .move_bytes_per_second = 100}};
  }
  MoveProgress progress() const {
    return progress_of({.drain = {"n1"}}, {{0, "n1", "n2", 1000, 100}}, cluster_);
  }

  client::ClusterDescription cluster_;
};

TEST_F(MoveProgressTest, EstimatesFromTheBusiestNode) {
  EXPECT_EQ(estimate_seconds({{0, "a", "c", 30, 10}, {1, "b", "d", 20, 10}}), 3u);
  EXPECT_EQ(estimate_seconds({{0, "a", "c", 30, 10}, {1, "b", "c", 20, 10}}), 5u);
  EXPECT_EQ(estimate_seconds({{0, "a", "c", 30, 0}}), std::nullopt);
}

TEST(ChangeReport, NamesTheNodesThatARebalanceLeavesShort) {
  client::ClusterDescription cluster;
  cluster.nodes = {{.id = "n1", .endpoint = "", .shards = 4},
                   {.id = "n2", .endpoint = ""},
                   {.id = "n3", .endpoint = ""},
                   {.id = "n4", .endpoint = "", .draining = true}};
  using Nodes = std::vector<std::string>;
  const client::ClusterChange rebalance{.rebalance = true};
  EXPECT_EQ(underfilled_nodes(cluster, rebalance, {{0, "n1", "n2"}, {1, "n1", "n2"}}), Nodes{"n3"});
  EXPECT_EQ(underfilled_nodes(cluster, rebalance, {{0, "n1", "n2"}, {1, "n1", "n3"}}), Nodes{});
  EXPECT_EQ(underfilled_nodes(cluster, {}, {}), Nodes{});
}

TEST_F(MoveProgressTest, AReplicatedDrainEndsWithTheLastReplica) {
  cluster_.catalog_leader = "n2";
  cluster_.nodes[0].connected = false;
  cluster_.shards[0].node = "n2";
  cluster_.shards[0].replication = {.home = "n1", .needed_nodes = {"n1", "n2"}};
  EXPECT_EQ(pending_moves(cluster_).at(0).source, "n1");
  cluster_.shards[0].move_target.clear();
  cluster_.shards[0].replication->home = "n2";
  EXPECT_TRUE(progress().running);
  EXPECT_EQ(progress().obstacle, "node n1 still has 1 replica");
  cluster_.shards[0].replication->needed_nodes.erase("n1");
  EXPECT_FALSE(progress().running);
  EXPECT_TRUE(progress().failures.empty());
}

TEST_F(MoveProgressTest, PrefersTheMeasuredRateAndNamesObstacles) {
  EXPECT_EQ(progress().seconds_left, 10u);
  cluster_.shards[0].report = {.phase = client::ShardReport::Phase::kCopying,
                               .copied_bytes = 200,
                               .total_bytes = 900,
                               .elapsed = std::chrono::seconds(4)};
  EXPECT_EQ(progress().text(), "0 of 1 shard moved, 200 B of 900 B, about 14s left");
  cluster_.nodes[1].connected = false;
  EXPECT_EQ(progress().obstacle, "node n2 is not connected");
}

TEST_F(MoveProgressTest, ADrainEndsOnlyWhenTheNodeCanBeRemoved) {
  cluster_.shards[0] = {.node = "n2"};
  EXPECT_TRUE(progress().running);
  cluster_.catalog_leader = "n2";
  EXPECT_FALSE(progress().running);
  EXPECT_TRUE(progress().failures.empty());
  cluster_.shards[0].previous_node = "n1";
  EXPECT_TRUE(progress().running);
}

TEST_F(MoveProgressTest, ReportsAFailureUnlessTheCatalogMayBeOutdated) {
  cluster_.shards[0] = {.node = "n1", .move_failure = "no space"};
  EXPECT_FALSE(progress().running);
  EXPECT_EQ(progress().failures, std::vector<std::string>{"shard 0 did not move to n2: no space"});
  cluster_.catalog_available = false;
  EXPECT_TRUE(progress().running);
}

}  // namespace
}  // namespace segue::cli
