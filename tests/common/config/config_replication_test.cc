#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <utility>

#include "common/config/config_reloader.h"
#include "tests/common/config/config_text.h"

namespace segue {
namespace {

/// Returns a file with three nodes, whose line 8 is the section `replication`.
std::string with_replication(std::string_view section) {
  return "cluster: test\n"
         "routers:\n"
         "  - {id: r1, endpoint: 'ipc://@r1'}\n"
         "nodes:\n"
         "  - {id: n1, endpoint: 'ipc://@n1', zone: eu-west.1a}\n"
         "  - {id: n2, endpoint: 'ipc://@n2'}\n"
         "  - {id: n3, endpoint: 'ipc://@n3'}\n"
         "replication: {" +
         std::string(section) + "}\n";
}

std::string with_etcd(std::string_view keys, std::string_view url = "https://etcd:2379") {
  return with_replication("etcd: {endpoints: '" + std::string(url) + "', " + std::string(keys) +
                          "}");
}

TEST(ReplicationConfig, ReadsEveryKey) {
  const auto config = parse_cluster_config(
      with_replication("factor: 3, min_in_sync: 3, failure_timeout: 2s, replace_after: 1h, etcd: {"
                       "endpoints: ['https://a:1', 'http://[::1]:2'], prefix: /p, ca_file: ca, "
                       "certificate_file: /c, key_file: k, user: u, password: '${P}'}"),
      "/etc/cluster.yaml", environment_of({{"P", "a$b"}}));
  ASSERT_TRUE(config) << config.status().message();
  const ReplicationConfig& replication = config->replication;
  EXPECT_EQ(replication.factor, 3u);
  EXPECT_EQ(replication.min_in_sync, 3u);
  EXPECT_EQ(replication.failure_timeout, std::chrono::seconds(2));
  EXPECT_EQ(replication.replace_after, std::chrono::hours(1));
  const EtcdConfig etcd{
      {"https://a:1", "http://[::1]:2"}, "/p", "/etc/ca", "/c", "/etc/k", "u", "a$b"};
  EXPECT_EQ(replication.etcd, etcd);
  EXPECT_EQ(config->nodes[0].zone, "eu-west.1a");
}

TEST(ReplicationConfig, MinInSyncDefaultsToAMajority) {
  for (const auto& [factor, majority] : {std::pair("1", 1u), {"2", 2u}, {"3", 2u}}) {
    const auto config = parse_config(
        with_replication("etcd: {endpoints: 'http://e:1'}, factor: " + std::string(factor)));
    EXPECT_EQ(config->replication.min_in_sync, majority) << factor;
  }
}

TEST(ReplicationConfig, RefusesImpossibleSettingsWithOneError) {
  const std::string etcd = "etcd: {endpoints: 'http://e:1'}, ";
  const std::pair<std::string, std::string> cases[] = {
      {with_replication("factor: 3"),
       "factor': a factor above 1 requires replication.etcd.endpoints"},
      {with_replication("factor: 3, etcd: {endpoints: []}"), "factor': a factor above 1 requires"},
      {with_replication(etcd + "factor: 4"), "the number of nodes (3), found 4"},
      {with_replication(etcd + "factor: 8, min_in_sync: 2"), "factor': expected 1 to 7"},
      {with_replication(etcd + "factor: 0"), "factor': expected 1 to 7"},
      {with_replication(etcd + "min_in_sync: 0"), "min_in_sync': expected 1 to 7"},
      {with_replication(etcd + "factor: 2, min_in_sync: 3"), "replication.factor (2), found 3"},
      {with_replication(etcd + "failure_timeout: 299ms"), "expected 300ms to 1m"},
      {with_replication("factor: 3, etcd: {endpoints: 'e:1'}"), "expected http://host:port"},
      {with_replication("etcd: {endpoints: ['http://e:1', 'http://e:1']}"), "a unique value"},
      {with_etcd("", "http://e"), "expected http://host:port"},
      {with_etcd("", "http://e:"), "expected http://host:port"},
      {with_etcd("", "http://:1"), "expected http://host:port"},
      {with_etcd("", "http://e:1/v3"), "without a path"},
      {with_etcd("prefix: /a/"), "without a final slash"},
      {with_etcd("ca_file: a", "http://e:1"), "ca_file': requires an https:// URL"},
      {with_etcd("certificate_file: a, key_file: b", "http://e:1"), "requires an https:// URL"},
      {with_etcd("certificate_file: a"), "requires replication.etcd.key_file"},
      {with_etcd("key_file: a"), "requires replication.etcd.certificate_file"},
      {with_etcd("user: a"), "user': requires a replication.etcd.password"},
      {with_etcd("password: a"), "password': requires replication.etcd.user"},
  };
  for (const auto& [text, expected] : cases) {
    EXPECT_THAT(error_of(text),
                testing::AllOf(testing::StartsWith("cluster.yaml:8:"), testing::HasSubstr(expected),
                               testing::Not(testing::HasSubstr("\n"))));
  }
}

TEST(ReplicationConfig, ErrorsNeverShowThePassword) {
  for (const std::string& text :
       {with_etcd("password: hunter2"), with_etcd("user: u, password: 'a$hunter2'"),
        with_etcd("user: u, password: '${hunter2}'"), with_etcd("user: u, password: !hunter2 "),
        with_etcd("user: u, password: *hunter2 "), with_etcd("user: u, password: [hunter2]"),
        with_etcd(R"(user: u, password: "${X:-hunter2}\n")"),
        with_etcd("", "http://u:hunter2@${HOST:-e}:1")}) {
    EXPECT_THAT(error_of(text), testing::Not(testing::HasSubstr("hunter2")));
  }
}

TEST(ReplicationConfig, NodesReloadItAndRoutersIgnoreIt) {
  const std::string added =
      with_replication("factor: 3, failure_timeout: 2s, etcd: {endpoints: 'http://e:1'}");
  const auto reload = [](const ClusterConfig& running, const std::string& text, const char* id) {
    return plan_reload(running, *parse_config(text), running.limits, id);
  };
  const ClusterConfig single = *parse_config(with_replication(""));
  const ReloadPlan router = reload(single, added, "r1");
  EXPECT_TRUE(router.applied.empty() && router.need_restart.empty());

  const ReloadPlan first = reload(single, added, "n1");
  EXPECT_TRUE(first.need_restart.empty());
  EXPECT_TRUE(first.config.replication.enabled());
  EXPECT_EQ(first.config.replication.failure_timeout, std::chrono::seconds(2));

  const std::string edited = replaced(
      replaced(added, "3, failure_timeout: 2s", "2, failure_timeout: 3s"), "eu-west.1a", "b");
  const ReloadPlan second = reload(first.config, edited, "n1");
  EXPECT_THAT(second.applied, testing::ElementsAre("nodes[].zone", "replication.factor"));
  EXPECT_THAT(second.need_restart, testing::ElementsAre("replication.failure_timeout"));
  EXPECT_EQ(second.config.replication.factor, 2u);
  EXPECT_EQ(second.config.replication.failure_timeout, std::chrono::seconds(2));
  EXPECT_EQ(second.config.nodes[0].zone, "b");
}

}  // namespace
}  // namespace segue
