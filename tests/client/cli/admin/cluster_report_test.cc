#include "client/cli/admin/cluster_report.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "client/cli/load/cluster_cpu.h"
#include "common/process/machine.h"
#include "common/text/json_input.h"

namespace segue::cli {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// Returns a healthy cluster with one router, two nodes and eight shards.
client::ClusterDescription cluster() {
  client::ClusterDescription result;
  result.cluster = "c";
  result.version = "1";
  result.shard_count = 8;
  result.catalog_leader = "n1";
  result.catalog_available = true;
  result.link_heartbeat = seconds(1);
  result.routers.push_back({.id = "r1", .endpoint = "ipc://r1", .self = true});
  for (const char* id : {"n1", "n2"}) {
    result.nodes.push_back({.id = id, .endpoint = {}, .connected = true, .shards = 4});
  }
  for (std::uint32_t i = 0; i < 8; ++i) {
    result.shards.push_back({.shard = i, .node = i < 3 || i == 7 ? "n1" : "n2", .available = true});
  }
  return result;
}

bool has(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

TEST(ClusterText, GroupsShardsOfDownNodeAndShowsDowntime) {
  client::ClusterDescription dead = cluster();
  dead.nodes[0].connected = false;
  dead.nodes[0].silent = seconds(12);
  dead.catalog_available = false;
  for (client::ShardDescription& shard : dead.shards) {
    if (shard.node != "n1") continue;
    shard.available = false;
    shard.blocked_reason = "node n1 is not reachable";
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
  client::ClusterDescription old = cluster();
  old.nodes[0].silent = milliseconds(900);
  old.nodes[1].silent = milliseconds(1900);
  const std::string text = cluster_text(old, false);
  EXPECT_TRUE(has(text, "n1    up                 ")) << text;
  EXPECT_TRUE(has(text, "n2    up, silent for 1s  ")) << text;
}

TEST(ClusterText, ShowsNodeReasonOnceAndUsesSingularForOneShard) {
  client::ClusterDescription blocked = cluster();
  blocked.shard_count = 1;
  blocked.nodes[0].blocked_reason = "memory";
  blocked.shards[1].blocked_reason = "node n1 is blocking publishes: memory";
  blocked.shards[4].blocked_reason = "held";
  const std::string text = cluster_text(blocked, false);
  EXPECT_TRUE(has(text, "1 shard\n")) << text;
  EXPECT_TRUE(has(
      text, "\n\nn1 is blocking publishes: memory\npublishes to shard 4 on n2 are blocked: held\n"))
      << text;
}

TEST(ClusterText, DescribesReplicas) {
  client::ClusterDescription given = cluster();
  for (client::ShardDescription& shard : given.shards) {
    shard.replication = client::ShardReplication{};
    shard.replication->version = 1;
    shard.replication->replicas = {{"n1", true}, {"n2", false}};
    shard.replication->replicas[1].lag_entries = 5;
    if (shard.shard < 3) shard.problem = "too few replicas";
  }
  EXPECT_TRUE(has(cluster_text(given, false), "\n2 replicas per shard\nCatalog"));
  EXPECT_TRUE(has(shards_text(given), "n2 5 entries behind"));
  EXPECT_TRUE(has(shards_text(given), "\nshards 0-2: too few replicas\n"));
  given.nodes[1].connected = false;
  EXPECT_TRUE(has(shards_text(given), "n2 down"));
  given.shards[0].replication->replicas.pop_back();
  EXPECT_TRUE(has(cluster_text(given, false), "\n1 to 2 replicas per shard\nIf this difference"));
}

TEST(ClusterText, ReportsAConversionThatHasNotStarted) {
  client::ClusterDescription given = cluster();
  given.nodes[0].etcd_problem = "replication has not started";
  EXPECT_TRUE(has(cluster_text(given, false), "\nNode n1: replication has not started\n"));
  EXPECT_TRUE(healthy(given));
  EXPECT_TRUE(degraded(given));
}

TEST(ClusterJson, ContainsTheTableFields) {
  client::ClusterDescription given = cluster();
  given.nodes[1].silent = milliseconds(1900);
  given.nodes[1].pid = 77;
  const auto json = parse_json(cluster_json(given));
  ASSERT_TRUE(json.is_ok());
  const std::string text = cluster_json(given);
  EXPECT_TRUE(has(text, "\"silent_ms\":1900,\"pid\":77")) << text;
  EXPECT_TRUE(has(text, "\"catalog_leader\":\"n1\"")) << text;
}

TEST(ClusterCpu, CountsOnlyLocalProcesses) {
  client::ClusterDescription given = cluster();
  const auto own = static_cast<std::uint32_t>(::getpid());
  given.nodes[0].pid = own;
  given.nodes[0].machine = machine_name();
  given.nodes[1].pid = own;
  given.nodes[1].machine = "another";
  const auto processes = cluster_processes(given);
  ASSERT_EQ(processes.size(), 1u);
  EXPECT_EQ(processes.at("n1"), ::getpid());
  EXPECT_EQ(cluster_cpu_seconds(processes).count("n1"), 1u);
}

TEST(ClusterText, ReportsQuarantinedMessages) {
  client::ClusterDescription cluster;
  cluster.nodes.push_back({"n1", "tcp://b:1"});
  EXPECT_EQ(cluster_text(cluster, false).find("quarantined"), std::string::npos);
  cluster.nodes[0].quarantined = 3;
  EXPECT_NE(cluster_text(cluster, false)
                .find("\nn1 has quarantined 3 damaged messages in the file `quarantine`"),
            std::string::npos);
  EXPECT_NE(cluster_json(cluster).find("\"quarantined\":3"), std::string::npos);
}

TEST(MemberHealth, IsIndependentOfOtherMembers) {
  client::ClusterDescription cluster;
  cluster.routers.push_back({"r1", "tcp://a:1"});
  cluster.routers.push_back({"r2", "tcp://a:2"});
  cluster.routers[1].self = true;
  cluster.nodes.push_back({"n1", "tcp://b:1"});
  cluster.nodes.push_back({"n2", "tcp://b:2"});
  cluster.nodes[1].connected = true;
  cluster.nodes[1].blocked_reason = "the disk is full";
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
