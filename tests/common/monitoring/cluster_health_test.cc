#include "common/monitoring/cluster_health.h"

#include <gtest/gtest.h>

#include "tests/fakes/text_proto.h"

namespace segue {
namespace {

TEST(ClusterHealth, FollowsTheTargetOfAReplicatedMove) {
  auto shard = text_proto<v1::ShardDescription>(R"(
      node: 'n1' placement {mode: MODE_REPLICATED move {target: 'n2'}}
      replicas {node: 'n1' replica_set {version: 1} followers {node: 'n2' rebuilding: true}})");
  v1::ReplicaReport& leader = *shard.mutable_replicas(0);
  EXPECT_EQ(move_phase(shard), MovePhase::kQueued);
  v1::ReplicaSet::Replica& target = *leader.mutable_replica_set()->add_replicas();
  target.set_node("n2");
  EXPECT_EQ(move_phase(shard), MovePhase::kCopying);
  leader.clear_followers();
  EXPECT_EQ(move_phase(shard), MovePhase::kCatchingUp);
  target.set_in_sync(true);
  EXPECT_EQ(move_phase(shard), MovePhase::kSwitching);
  shard.set_node("n2");
  EXPECT_EQ(move_phase(shard), MovePhase::kFinishing);
  shard.mutable_placement()->clear_move();
  EXPECT_FALSE(is_moving(shard));
}

TEST(ClusterHealth, AMoveCopiesWhileItsTargetAlreadyLeads) {
  const auto shard = text_proto<v1::ShardDescription>(R"(
      node: 'n2' placement {mode: MODE_REPLICATED move {target: 'n2'}}
      report {phase: PHASE_COPYING copied_bytes: 100 total_bytes: 900 bytes_per_second: 50})");
  EXPECT_EQ(move_phase(shard), MovePhase::kCopying);
  EXPECT_EQ(progress_of_move(shard).seconds_left(), 16u);
}

TEST(ClusterHealth, ExplainsADrainWhoseMoveWasStopped) {
  auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      nodes {id: 'n1' draining: true} nodes {id: 'n2'}
      shards {shard: 0 node: 'n1' placement {move {target: 'n2'}}}
      shards {shard: 1 node: 'n2' placement {home: 'n1' move {target: 'n2'}}})");
  EXPECT_EQ(drain_problem(cluster, cluster.nodes(0)), "");
  cluster.mutable_shards(1)->mutable_placement()->clear_move();
  EXPECT_EQ(drain_problem(cluster, cluster.nodes(0)),
            "its drain has stopped for 1 shard, because the move of shard 1 was cancelled. Run "
            "`segue node drain n1` to finish the drain, or `segue node drain n1 --cancel` to keep "
            "the node");
  cluster.mutable_shards(0)->mutable_placement()->clear_move();
  cluster.mutable_shards(0)->mutable_placement()->set_move_failure("no space");
  EXPECT_TRUE(drain_problem(cluster, cluster.nodes(0))
                  .contains("2 shards, because the move of shard 0 was given up (no space)."));
  cluster.mutable_nodes(0)->set_draining(false);
  EXPECT_EQ(drain_problem(cluster, cluster.nodes(0)), "");
}

TEST(ClusterHealth, TakesTheKindOfAnAlarmFromTheNodeAndNotFromItsText) {
  const auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true
      nodes {id: 'n1' connected: true blocked_by: ALARM_MEMORY blocked_reason: 'disk is too slow'})");
  const std::vector<Alarm> alarms = alarms_of(cluster);
  ASSERT_EQ(alarms.size(), 1u);
  EXPECT_EQ(alarms[0].kind, v1::ALARM_MEMORY);
  EXPECT_TRUE(alarms[0].affects_service);
  EXPECT_TRUE(healthy(cluster));
}

TEST(ClusterHealth, ReportsAResizeOnceItHasBeenBlockedForMinutes) {
  auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true nodes {id: 'n1' connected: true resize_ms: 119000})");
  EXPECT_TRUE(alarms_of(cluster).empty());
  cluster.mutable_nodes(0)->set_resize_ms(120'000);
  EXPECT_EQ(alarms_of(cluster).at(0).kind, v1::ALARM_RESIZE_BLOCKED);
  EXPECT_FALSE(degraded(cluster)) << "one tenant's long job must not delay a rolling restart";
}

TEST(ClusterHealth, WarnsOnlyAfterAToolWouldHaveRenewedACertificate) {
  constexpr std::int64_t kDayMs = 86'400'000;
  EXPECT_EQ(certificate_problem({0, 90 * kDayMs}, 67 * kDayMs), "");
  EXPECT_NE(certificate_problem({0, 90 * kDayMs}, 68 * kDayMs), "");
  EXPECT_EQ(certificate_problem({0, 6 * kDayMs}, 4 * kDayMs), "");
}

TEST(ClusterHealth, WarnsAMonthBeforeACertificateExpires) {
  constexpr std::int64_t kDayMs = 86'400'000;
  auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true nodes {id: 'n1' connected: true} nodes {id: 'n2' connected: true}
      routers {id: 'r1' listeners {} listeners {} listeners {}})");
  cluster.mutable_nodes(0)->set_certificate_expires_ms(40 * kDayMs);
  cluster.mutable_routers(0)->mutable_listeners(1)->set_certificate_expires_ms(50 * kDayMs);
  cluster.mutable_nodes(0)->set_certificate_issued_ms(-700 * kDayMs);
  cluster.mutable_routers(0)->mutable_listeners(1)->set_certificate_issued_ms(-700 * kDayMs);
  cluster.set_wall_ms(8 * kDayMs);
  EXPECT_TRUE(alarms_of(cluster).empty());
  cluster.set_wall_ms(10 * kDayMs);
  ASSERT_EQ(alarms_of(cluster).size(), 1u);
  EXPECT_TRUE(alarms_of(cluster)[0].reason.starts_with("its certificate expires on 1970-02-10."));
  EXPECT_FALSE(degraded(cluster)) << "the warning must not delay a rolling restart";
  cluster.set_wall_ms(45 * kDayMs);
  ASSERT_EQ(alarms_of(cluster).size(), 2u);
  EXPECT_TRUE(alarms_of(cluster)[0].reason.starts_with("its certificate expired on"));
  EXPECT_EQ(alarms_of(cluster)[1].member, "r1");
}

TEST(ClusterHealth, CountsTheReplicasOfADeadNodeThatLeadsNothing) {
  const auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true nodes {id: 'n1'}
      shards {node: 'n2' placement {replica_set {version: 1 replicas {node: 'n1'}}}})");
  EXPECT_EQ(alarms_of(cluster).at(0).reason, "it is unreachable and holds a replica of 1 shard");
}

TEST(ClusterHealth, ARouterThatIsCutOffFromANodeIsUnhealthy) {
  const auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true routers {id: 'r2' unreachable_nodes: 'n1'})");
  EXPECT_EQ(alarms_of(cluster).at(0).kind, v1::ALARM_ROUTER_CUT_OFF);
  EXPECT_FALSE(healthy(cluster));
}

TEST(ClusterHealth, ALongWaitForMemoryNamesTheHolders) {
  auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      catalog_available: true routers {id: 'r2' memory_wait_ms: 29999
        memory_holders {bytes: 5242880 session {router: 'r2' id: 7 address: '10.0.0.5'}}})");
  EXPECT_FALSE(degraded(cluster));
  cluster.mutable_routers(0)->set_memory_wait_ms(30'000);
  EXPECT_TRUE(degraded(cluster));
  EXPECT_NE(alarms_of(cluster).at(0).reason.find("10.0.0.5 on connection r2/7 with 5"),
            std::string::npos);
}

TEST(ClusterHealth, NodesAreEmptyOnlyIfEachConnectedOneReportsNoCopy) {
  auto cluster = text_proto<v1::ClusterStatusOk>(R"(
      nodes {id: 'n1' connected: true} nodes {id: 'n2'} shards {replicas {node: 'n1'}})");
  EXPECT_TRUE(nodes_are_empty(cluster));
  cluster.mutable_nodes(1)->set_connected(true);
  EXPECT_FALSE(nodes_are_empty(cluster));
  *cluster.mutable_shards(0)->add_replicas() =
      text_proto<v1::ReplicaReport>("node: 'n2' role: ROLE_FOLLOWER");
  EXPECT_FALSE(nodes_are_empty(cluster));
}

}  // namespace
}  // namespace segue
