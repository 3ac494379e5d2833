#include "cli/admin/cluster_report.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "cli/load/cluster_cpu.h"
#include "common/json/reader/json_input.h"
#include "common/monitoring/cluster_health.h"
#include "common/process/machine.h"
#include "tests/fakes/text_proto.h"

namespace segue::cli {
namespace {

/// Returns a healthy cluster with one router, two nodes and eight shards.
v1::ClusterStatusOk cluster() {
  auto result = text_proto<v1::ClusterStatusOk>(R"(
      cluster: 'c' version: '1' shard_count: 8 link_heartbeat_ms: 1000
      catalog_leader: 'n1' catalog_available: true
      routers {id: 'r1' endpoint: 'ipc://r1' self: true}
      nodes {id: 'n1' connected: true shards: 4}
      nodes {id: 'n2' connected: true shards: 4})");
  for (std::uint32_t i = 0; i < 8; ++i) {
    v1::ShardDescription& shard = *result.add_shards();
    shard.set_shard(i);
    shard.set_node(i < 3 || i == 7 ? "n1" : "n2");
    shard.set_available(true);
  }
  return result;
}

bool has(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

TEST(ClusterText, GivesOnlyThePlannersAdvice) {
  v1::ClusterStatusOk uneven = cluster();
  for (v1::ShardDescription& shard : *uneven.mutable_shards()) shard.set_node("n1");
  EXPECT_FALSE(has(cluster_text(uneven, false), "rebalance"));
  uneven.set_balance_advice("Node n2 has no shards.");
  EXPECT_TRUE(cluster_text(uneven, false).ends_with("\n\nNode n2 has no shards.\n"));
}

TEST(ClusterText, ShowsLoadsPinsAndTheReasonOfAnAutomaticMove) {
  v1::ClusterStatusOk busy = cluster();
  EXPECT_FALSE(has(shards_text(busy), "PINNED"));
  busy.mutable_nodes(0)->set_load(0.87F);
  busy.mutable_shards(1)->set_load(0.004F);
  busy.mutable_shards(1)->mutable_placement()->set_pinned(true);
  v1::ShardPlacement& moving = *busy.mutable_shards(2)->mutable_placement();
  moving.mutable_move()->set_target("n2");
  moving.set_move_reason("n1 is busy");
  for (const std::string& text : {cluster_text(busy, false), nodes_text(busy)})
    EXPECT_TRUE(has(text, " 87%")) << text;
  EXPECT_TRUE(has(shards_text(busy), " 0.4%  yes ")) << shards_text(busy);
  for (const std::string& text : {cluster_text(busy, false), nodes_text(busy), shards_text(busy)})
    EXPECT_TRUE(has(text, "\nshard 2 is moving automatically: n1 is busy\n")) << text;
  moving.clear_move();
  EXPECT_FALSE(has(shards_text(busy), "automatically"));
}

TEST(ClusterText, SaysWhoFillsAnEmptyNode) {
  auto status = text_proto<v1::ClusterStatusOk>("nodes {shards: 1}");
  EXPECT_TRUE(has(filling_advice(status), "`segue shard grow`"));
  status.mutable_nodes(0)->set_shards(2);
  EXPECT_TRUE(filling_advice(status).starts_with("run `segue rebalance --apply`"));
  status.set_balances_automatically(true);
  EXPECT_TRUE(has(filling_advice(status), "by itself"));
}

TEST(ClusterText, NamesAProcessThatDeclaresWaitedForUnderAnyLeader) {
  v1::ClusterStatusOk slow = cluster();
  (*slow.mutable_nodes(0)->mutable_declare_waits_ms())["r1"] = 1500;
  EXPECT_FALSE(has(cluster_text(slow, false), "declares"));
  (*slow.mutable_nodes(1)->mutable_declare_waits_ms())["r1"] = 1500;
  EXPECT_TRUE(has(cluster_text(slow, false), "declares waited for r1 for 3s."));
}

TEST(ClusterText, GroupsShardsOfDownNodeAndShowsDowntime) {
  v1::ClusterStatusOk dead = cluster();
  dead.mutable_nodes(0)->set_connected(false);
  dead.mutable_nodes(0)->set_silent_ms(12000);
  dead.set_catalog_available(false);
  for (v1::ShardDescription& shard : *dead.mutable_shards()) {
    if (shard.node() != "n1") continue;
    shard.set_available(false);
    shard.set_blocked_reason("node n1 is not reachable");
  }
  const std::string text = cluster_text(dead, false);
  EXPECT_TRUE(has(text, "8 shards, 4 of them DOWN")) << text;
  EXPECT_TRUE(has(text, "leader n1 (catalog UNAVAILABLE: declarations fail)")) << text;
  EXPECT_TRUE(has(text, "n1    DOWN for 12s")) << text;
  EXPECT_TRUE(
      has(text, "\npublishes to shards 0-2, 7 on n1 are blocked: node n1 is not reachable\n"))
      << text;
  EXPECT_FALSE(healthy(dead));
}

TEST(ClusterText, ShowsAgeOfCountsWhenHeartbeatIsOverdue) {
  v1::ClusterStatusOk old = cluster();
  old.mutable_nodes(0)->set_silent_ms(900);
  old.mutable_nodes(1)->set_silent_ms(1900);
  const std::string text = cluster_text(old, false);
  EXPECT_TRUE(has(text, "n1    up                 ")) << text;
  EXPECT_TRUE(has(text, "n2    up, silent for 1s  ")) << text;
}

TEST(ClusterText, ShowsNodeReasonOnceAndUsesSingularForOneShard) {
  v1::ClusterStatusOk blocked = cluster();
  blocked.set_shard_count(1);
  blocked.mutable_nodes(0)->set_blocked_reason("memory");
  blocked.mutable_nodes(0)->set_blocked_by(v1::ALARM_MEMORY);
  blocked.mutable_shards(1)->set_blocked_reason("node n1 is blocking publishes: memory");
  blocked.mutable_shards(4)->set_blocked_reason("held");
  const std::string text = cluster_text(blocked, false);
  EXPECT_TRUE(has(text, "1 shard\n")) << text;
  EXPECT_TRUE(has(
      text, "\n\nn1 is blocking publishes: memory\npublishes to shard 4 on n2 are blocked: held\n"))
      << text;
}

TEST(ClusterText, DoesNotRepeatNodeReasonForAnUnavailableShard) {
  v1::ClusterStatusOk blocked = cluster();
  blocked.mutable_nodes(0)->set_blocked_reason("memory");
  blocked.mutable_nodes(0)->set_blocked_by(v1::ALARM_MEMORY);
  blocked.mutable_shards(1)->set_available(false);
  blocked.mutable_shards(1)->set_blocked_reason("memory");
  EXPECT_FALSE(has(cluster_text(blocked, false), "publishes to"));
  blocked.mutable_shards(1)->set_blocked_reason("it has no copy");
  EXPECT_TRUE(has(cluster_text(blocked, false), "publishes to shard 1 on n1 are blocked: it has"));
}

TEST(ClusterText, GroupsPausedShardsByReasonAndDoesNotCountTheirMessagesAsZero) {
  v1::ClusterStatusOk paused = cluster();
  paused.mutable_nodes(1)->set_ready(7);
  for (v1::ShardDescription& shard : *paused.mutable_shards()) {
    if (shard.shard() > 3) continue;
    shard.MergeFrom(text_proto<v1::ShardDescription>("queues: 1 problem: 'too few replicas'"));
    shard.set_available(false);
    shard.set_blocked_reason("node " + shard.node() + " is not serving the shard");
  }
  const std::string text = cluster_text(paused, false);
  EXPECT_TRUE(has(text, "\npublishes to shards 0-3 on n1, n2 are blocked: too few replicas\n"))
      << text;
  EXPECT_TRUE(has(text, " ? ") && has(text, " 7+ ")) << text;
}

TEST(ClusterText, GivesAReasonForEveryShardThatIsDown) {
  v1::ClusterStatusOk given = cluster();
  given.mutable_shards(1)->set_available(false);
  given.mutable_shards(2)->set_available(false);
  given.mutable_shards(2)->set_blocked_reason("node n1 is not reachable");
  EXPECT_TRUE(has(shards_text(given), "\nshard 1: a new leader is starting"));
  EXPECT_TRUE(has(shards_text(given), "\nshard 2: node n1 is not reachable\n"));
}

TEST(ClusterText, ShowsWhatReplicasHaveYetToReceive) {
  v1::ClusterStatusOk given = cluster();
  for (const int number : {0, 1}) {
    v1::ShardDescription& shard = *given.mutable_shards(number);
    shard.MergeFrom(text_proto<v1::ShardDescription>(R"(
        placement {mode: MODE_REPLICATED
                   replica_set {version: 1 replicas {node: 'n1' in_sync: true} replicas {node: 'n2'}}}
        replicas {followers {node: 'n2' lag_entries: 5 lag_bytes: 500 snapshot_bytes_left: 300}})"));
    shard.mutable_replicas(0)->set_node(shard.node());
  }
  given.mutable_shards(0)->mutable_replicas(0)->mutable_followers(0)->set_bytes_per_second(100);
  given.mutable_shards(1)->mutable_replicas(0)->mutable_followers(0)->set_rebuilding(true);
  EXPECT_TRUE(has(shards_text(given), "n2 5 entries behind, 500 B left, about 5"));
  EXPECT_TRUE(has(shards_text(given), "n2 rebuilding, 300 B left "));
  EXPECT_TRUE(has(cluster_text(given, false), "n2 is catching up, 800 B left, about 8"));
}

TEST(ClusterText, DescribesReplicas) {
  v1::ClusterStatusOk given = cluster();
  for (v1::ShardDescription& shard : *given.mutable_shards()) {
    shard.MergeFrom(text_proto<v1::ShardDescription>(R"(
        placement {mode: MODE_REPLICATED
                   replica_set {version: 1 factor: 3
                                replicas {node: 'n1' in_sync: true} replicas {node: 'n2'}}}
        replicas {followers {node: 'n2' lag_entries: 5}})"));
    shard.mutable_replicas(0)->set_node(shard.node());
    shard.mutable_replicas(0)->set_role(v1::ReplicaReport::ROLE_LEADER);
    if (shard.shard() < 3) shard.set_problem("too few replicas");
  }
  EXPECT_TRUE(has(cluster_text(given, false), "\n3 replicas per shard\nCatalog"));
  EXPECT_TRUE(has(shards_text(given), "n2 5 entries behind"));
  EXPECT_TRUE(has(shards_text(given), "\nshards 0-2: too few replicas\n"));
  given.mutable_nodes(1)->set_connected(false);
  EXPECT_TRUE(has(shards_text(given), "n2 down"));
  given.mutable_shards(0)->mutable_placement()->mutable_replica_set()->set_factor(2);
  EXPECT_TRUE(has(cluster_text(given, false), "\n2 to 3 replicas per shard\nIf this difference"));
}

TEST(ClusterText, ReportsAConversionThatHasNotStarted) {
  v1::ClusterStatusOk given = cluster();
  given.mutable_nodes(0)->set_etcd_problem("replication has not started");
  EXPECT_TRUE(has(cluster_text(given, false), "\nNode n1: replication has not started\n"));
  EXPECT_TRUE(healthy(given));
  EXPECT_TRUE(degraded(given));
}

TEST(ClusterJson, ContainsTheTableFields) {
  v1::ClusterStatusOk given = cluster();
  given.mutable_nodes(1)->set_silent_ms(1900);
  given.mutable_nodes(1)->set_pid(77);
  const auto json = parse_json(cluster_json(given));
  ASSERT_TRUE(json.is_ok());
  const std::string text = cluster_json(given);
  EXPECT_TRUE(has(text, "\"silent_ms\":1900,")) << text;
  EXPECT_TRUE(has(text, "\"os_pid\":\"77\"")) << text;
  EXPECT_TRUE(has(text, "\"catalog_leader\":\"n1\"")) << text;
}

TEST(ClusterCpu, CountsOnlyLocalProcesses) {
  v1::ClusterStatusOk given = cluster();
  const auto own = static_cast<std::uint32_t>(::getpid());
  given.mutable_nodes(0)->set_pid(own);
  given.mutable_nodes(0)->set_machine(machine_name());
  given.mutable_nodes(1)->set_pid(own);
  given.mutable_nodes(1)->set_machine("another");
  const auto processes = cluster_processes(given);
  ASSERT_EQ(processes.size(), 1u);
  EXPECT_EQ(processes.at("n1"), ::getpid());
  EXPECT_EQ(cluster_cpu_seconds(processes).count("n1"), 1u);
}

TEST(ClusterText, ReportsQuarantinedMessages) {
  v1::ClusterStatusOk cluster;
  cluster.add_nodes()->set_id("n1");
  EXPECT_EQ(cluster_text(cluster, false).find("quarantined"), std::string::npos);
  cluster.mutable_nodes(0)->set_connected(true);
  cluster.mutable_nodes(0)->set_quarantined(3);
  EXPECT_NE(cluster_text(cluster, false)
                .find("\nn1 has quarantined 3 damaged messages in the file `quarantine`"),
            std::string::npos);
  EXPECT_NE(cluster_json(cluster).find("\"quarantined\":3"), std::string::npos);
}

TEST(MemberHealth, IsIndependentOfOtherMembers) {
  v1::ClusterStatusOk cluster;
  cluster.add_routers()->set_id("r1");
  cluster.add_routers()->set_id("r2");
  cluster.mutable_routers(1)->set_self(true);
  cluster.add_nodes()->set_id("n1");
  cluster.add_nodes()->set_id("n2");
  cluster.mutable_nodes(1)->set_connected(true);
  cluster.mutable_nodes(1)->set_blocked_reason("the disk is full");
  EXPECT_FALSE(member_health(cluster, "r1").up);
  EXPECT_TRUE(member_health(cluster, "r2").up);
  EXPECT_FALSE(member_health(cluster, "n1").up);
  EXPECT_TRUE(member_health(cluster, "n1").text.starts_with("node n1 is DOWN for "));
  EXPECT_TRUE(member_health(cluster, "n2").up);
  EXPECT_TRUE(member_health(cluster, "n2").text.ends_with("the disk is full"));
  EXPECT_FALSE(member_health(cluster, "n3").known);
}

}  // namespace
}  // namespace segue::cli
