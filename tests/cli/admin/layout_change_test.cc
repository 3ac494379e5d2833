#include "cli/admin/layout_change.h"

#include <gtest/gtest.h>

namespace segue::cli {
namespace {

/// Returns a cluster whose only shard has its home on n1, and last had an automatic move to n4.
v1::ClusterStatusOk after_automatic_move() {
  v1::ClusterStatusOk cluster;
  cluster.set_catalog_available(true);
  v1::ShardDescription& shard = *cluster.add_shards();
  shard.set_node("n1");
  v1::ShardPlacement& placement = *shard.mutable_placement();
  placement.set_mode(v1::ShardPlacement::MODE_REPLICATED);
  placement.set_home("n1");
  placement.set_move_reason("node n4 was added");
  v1::ReplicaSet& set = *placement.mutable_replica_set();
  set.set_version(1);
  set.set_factor(3);
  for (const char* node : {"n1", "n2", "n3"}) set.add_replicas()->set_node(node);
  return cluster;
}

v1::ShardPlacement& placement_in(v1::ClusterStatusOk& cluster) {
  return *cluster.mutable_shards(0)->mutable_placement();
}

TEST(LayoutChange, AnAutomaticMoveCanBeCancelledUntilItsTargetLeads) {
  v1::ClusterStatusOk cluster = after_automatic_move();
  EXPECT_FALSE(can_cancel_automatic_move(cluster));
  placement_in(cluster).mutable_move()->set_target("n4");
  EXPECT_TRUE(can_cancel_automatic_move(cluster));
  cluster.mutable_shards(0)->set_node("n4");
  EXPECT_FALSE(can_cancel_automatic_move(cluster));
  EXPECT_TRUE(layout_is_changing(cluster));
}

TEST(LayoutChange, ReplicasSettleUntilTheSurplusIsGoneAndTheHomeLeads) {
  v1::ClusterStatusOk cluster = after_automatic_move();
  EXPECT_FALSE(replicas_are_settling(cluster));
  cluster.mutable_shards(0)->set_node("n2");
  EXPECT_TRUE(replicas_are_settling(cluster));
  cluster.mutable_shards(0)->set_node("n1");
  placement_in(cluster).mutable_replica_set()->add_replicas()->set_node("n4");
  EXPECT_TRUE(replicas_are_settling(cluster));
}

TEST(LayoutChange, WithoutACatalogLeaderOnlyAnOperatorsMoveCounts) {
  v1::ClusterStatusOk cluster = after_automatic_move();
  placement_in(cluster).mutable_move()->set_target("n4");
  cluster.set_catalog_available(false);
  EXPECT_FALSE(layout_is_changing(cluster));
  placement_in(cluster).clear_move_reason();
  EXPECT_TRUE(layout_is_changing(cluster));
}

TEST(LayoutChange, NamesAnAddedNode) {
  const v1::ClusterStatusOk before = after_automatic_move();
  v1::ClusterStatusOk after = before;
  EXPECT_EQ(layout_change(before, after), "");
  after.add_nodes()->set_id("n5");
  EXPECT_EQ(layout_change(before, after), "node n5 was added");
}

}  // namespace
}  // namespace segue::cli
