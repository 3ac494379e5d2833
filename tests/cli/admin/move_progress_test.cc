#include "cli/admin/move_progress.h"

#include <gtest/gtest.h>

#include "tests/fakes/text_proto.h"

namespace segue::cli {
namespace {

v1::PlannedMove planned(std::uint32_t shard, const char* source, const char* target,
                        std::uint64_t bytes = 0, std::uint64_t rate = 0) {
  v1::PlannedMove move;
  move.set_shard(shard);
  move.set_source(source);
  move.set_target(target);
  move.set_bytes(bytes);
  move.set_bytes_per_second(rate);
  return move;
}

/// Node n1 is draining, and its only shard is queued to move to n2.
class MoveProgressTest : public testing::Test {
 protected:
  void set_shard(const std::string& text) {
    *cluster_.mutable_shards(0) = text_proto<v1::ShardDescription>(text);
  }
  MoveProgress progress() const {
    return progress_of(text_proto<v1::ClusterChange>("drain: 'n1'"),
                       {planned(0, "n1", "n2", 1000, 100)}, cluster_);
  }

  v1::ClusterStatusOk cluster_ = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true catalog_leader: 'n1'
      nodes {id: 'n1' connected: true draining: true}
      nodes {id: 'n2' connected: true}
      shards {node: 'n1' placement {move {target: 'n2' bytes_per_second: 100}}})");
};

TEST_F(MoveProgressTest, EstimatesFromTheBusiestNode) {
  EXPECT_EQ(estimate_seconds({planned(0, "a", "c", 30, 10), planned(1, "b", "d", 20, 10)}), 3u);
  EXPECT_EQ(estimate_seconds({planned(0, "a", "c", 30, 10), planned(1, "b", "c", 20, 10)}), 5u);
  EXPECT_EQ(estimate_seconds({planned(0, "a", "c", 30, 0)}), std::nullopt);
}

TEST_F(MoveProgressTest, AReplicatedDrainEndsWithTheLastReplica) {
  cluster_.set_catalog_leader("n2");
  cluster_.mutable_nodes(0)->set_connected(false);
  set_shard(R"(node: 'n2' placement {mode: MODE_REPLICATED home: 'n1' move {target: 'n2'}
                                     replica_set {replicas {node: 'n2'} replicas {node: 'n1'}}})");
  v1::ShardPlacement& placement = *cluster_.mutable_shards(0)->mutable_placement();
  EXPECT_EQ(pending_moves(cluster_).at(0).source(), "n1");
  placement.clear_move();
  placement.set_home("n2");
  EXPECT_TRUE(progress().running);
  EXPECT_EQ(progress().obstacle, "node n1 still has 1 replica");
  placement.mutable_replica_set()->mutable_replicas()->RemoveLast();
  EXPECT_FALSE(progress().running);
  EXPECT_TRUE(progress().failures.empty());
}

TEST_F(MoveProgressTest, PrefersTheMeasuredRateAndNamesObstacles) {
  EXPECT_EQ(progress().seconds_left, 10u);
  *cluster_.mutable_shards(0)->mutable_report() = text_proto<v1::ShardReport>(
      "phase: PHASE_COPYING copied_bytes: 200 total_bytes: 900 elapsed_ms: 1000 "
      "bytes_per_second: 50");
  EXPECT_EQ(progress().text(), "0 of 1 shard moved, 200 B of 900 B, about 14s left");
  cluster_.mutable_nodes(1)->set_connected(false);
  EXPECT_EQ(progress().obstacle, "node n2 is not connected");
}

TEST_F(MoveProgressTest, DoesNotEstimateAMoveFromAnotherWithAHigherLimit) {
  *cluster_.add_shards() = text_proto<v1::ShardDescription>(
      "shard: 1 report {phase: PHASE_COPYING bytes_per_second: 1000}");
  EXPECT_EQ(progress().seconds_left, 10u);
  cluster_.mutable_shards(1)->mutable_report()->set_bytes_per_second(20);
  EXPECT_EQ(progress().seconds_left, 50u);
}

TEST_F(MoveProgressTest, AHandoverHasNothingLeftToCopy) {
  set_shard(R"(node: 'n1' report {bytes: 5000}
               placement {mode: MODE_REPLICATED home: 'n1' move {target: 'n2' bytes_per_second: 1}
                          replica_set {replicas {node: 'n2' in_sync: true}}})");
  EXPECT_EQ(pending_moves(cluster_).at(0).bytes(), 0u);
  EXPECT_EQ(progress().text(), "0 of 1 shard moved, 1000 B of 1000 B");
}

TEST_F(MoveProgressTest, IgnoresALaterAutomaticMove) {
  cluster_.set_catalog_leader("n2");
  const auto rebalance = text_proto<v1::ClusterChange>("rebalance: true");
  for (const char* shard : {"node: 'n2' placement {move_reason: 'busy' move {target: 'n3'}}",
                            "node: 'n3' placement {move_reason: 'busy'}"}) {
    set_shard(shard);
    const MoveProgress own = progress_of(rebalance, {planned(0, "n1", "n2")}, cluster_);
    EXPECT_FALSE(own.running) << shard;
    EXPECT_EQ(own.finished_moves, 1u) << shard;
    EXPECT_EQ(progress_of({}, pending_moves(cluster_), cluster_).finished_moves, 0u) << shard;
  }
}

TEST_F(MoveProgressTest, ADrainEndsOnlyWhenTheNodeCanBeRemoved) {
  set_shard("node: 'n2'");
  EXPECT_TRUE(progress().running);
  cluster_.set_catalog_leader("n2");
  EXPECT_FALSE(progress().running);
  EXPECT_TRUE(progress().failures.empty());
  set_shard("node: 'n2' placement {previous_node: 'n1'}");
  EXPECT_TRUE(progress().running);
}

TEST_F(MoveProgressTest, ReportsAFailureUnlessTheCatalogMayBeOutdated) {
  set_shard("node: 'n1' placement {move_failure: 'no space'}");
  EXPECT_FALSE(progress().running);
  ASSERT_EQ(progress().failures.size(), 2u);
  EXPECT_EQ(progress().failures[0], "shard 0 did not move to n2: no space");
  EXPECT_TRUE(progress().failures[1].starts_with("node n1: its drain has stopped"));
  cluster_.set_catalog_available(false);
  EXPECT_TRUE(progress().running);
}

}  // namespace
}  // namespace segue::cli
