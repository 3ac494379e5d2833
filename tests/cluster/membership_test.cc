// Nodes and routers join and leave a running cluster, and the catalog leadership changes hands.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <thread>

#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

class Membership : public testing::Test {
 protected:
  void start(int nodes, const std::string& yaml = "") {
    cluster_.emplace(
        TestCluster::Options{.nodes = nodes, .shards = 4, .yaml = yaml, .log_level = "info"});
    if (yaml.starts_with("security")) {
      for (const char* key : {"/a", "/b"})
        EXPECT_TRUE(cluster_->succeeds({"keygen", cluster_->directory() + key}));
    }
    cluster_->start_all();
    connection_.emplace(cluster_->connect());
  }
  void TearDown() override {
    if (HasFailure()) fmt::print("{}", cluster_->logs());
  }

  v1::ClusterStatusOk status() { return cluster_status(connection_->admin()).value(); }
  bool logs(const std::string& id, const std::string& text) {
    return cluster_->process(id).wait_for_stderr(text);
  }
  void stop(const std::string& id) { EXPECT_EQ(cluster_->process(id).terminate(), 0); }

  /// Expects that a new queue on `node` accepts a message, which needs that node's catalog to be
  /// current.
  void expect_follows(const std::string& node) {
    for (int i = 0; i < 200; ++i) {
      const std::string name = fmt::format("queue-{}", ++queues_);
      ASSERT_TRUE(connection_->admin().declare_queue(name));
      if (connection_->admin().queue_status(name).value().node != node) continue;
      ASSERT_TRUE(connection_->publisher().publish(client::Message::to_queue(name, "m")));
      ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
      return;
    }
    ADD_FAILURE() << node << " has no shard";
  }
  void expect_refused(const std::string& id, const std::string& endpoint,
                      const std::string& reason) {
    const std::uint64_t index = status().catalog_index();
    const CommandResult result = cluster_->run({"node", "add", id, endpoint, "--wait"});
    EXPECT_NE(result.code, 0);
    EXPECT_THAT(result.err, testing::HasSubstr(reason));
    EXPECT_EQ(status().catalog_index(), index);
    expect_follows("n1");
  }
  void replace_in_config(const std::string& from, const std::string& to) {
    std::string text = file_contents(cluster_->config());
    text.replace(text.find(from), from.size(), to);
    std::ofstream(cluster_->config()) << text;
  }

  std::optional<TestCluster> cluster_;
  std::optional<client::Connection> connection_;
  int queues_ = 0;
};

TEST_F(Membership, NodeStartsBeforeOrAfterItIsAdded) {
  start(1);
  cluster_->configure("n2");
  cluster_->launch("n2");
  ASSERT_TRUE(logs("n2", "waiting_to_be_added"));
  EXPECT_EQ(status().nodes().size(), 1);
  ASSERT_TRUE(cluster_->succeeds({"node", "add", "n2", cluster_->endpoint("n2"), "--wait"}));

  cluster_->configure("n3");
  Process add("segue", {"node", "add", "n3", cluster_->endpoint("n3"), "--wait"},
              {"SEGUE_ROUTER=" + cluster_->endpoint("r1")});
  ASSERT_TRUE(add.wait_for_stderr("does not answer"));
  cluster_->launch("n3");
  ASSERT_EQ(add.wait(), 0) << add.stderr_text();
  ASSERT_TRUE(cluster_->move_shard(0, "n3"));
  expect_follows("n3");
}

TEST_F(Membership, RefusesAnotherClustersKey) {
  start(1, "security: {cluster_key_file: '${KEY:-a}'}\n");
  cluster_->configure("n2");
  cluster_->launch("n2", {"KEY=b"});
  expect_refused("n2", cluster_->endpoint("n2"), "security.cluster_key_file");
  EXPECT_FALSE(std::filesystem::exists(cluster_->data_dir("n2")));
}

TEST_F(Membership, RefusesAnotherClusterNameOrNodeId) {
  start(1);
  cluster_->configure("n2");
  cluster_->configure("n3");
  cluster_->launch("n3");
  expect_refused("n4", cluster_->endpoint("n3"), "has the id 'n3'");
  replace_in_config("cluster: test", "cluster: other");
  cluster_->launch("n2");
  expect_refused("n2", cluster_->endpoint("n2"), "belongs to cluster 'other'");
}

TEST_F(Membership, RefusesAnotherClustersData) {
  TestCluster other({.nodes = 2, .shards = 4});
  other.start_all();
  ASSERT_TRUE(other.connect().admin().declare_queue("theirs"));
  ASSERT_EQ(other.process("n2").terminate(), 0);
  start(1);
  std::filesystem::rename(other.data_dir("n2"), cluster_->data_dir("n2"));
  cluster_->configure("n2");
  cluster_->launch("n2");
  ASSERT_TRUE(logs("n1", "peer=n2"));
  expect_refused("n2", cluster_->endpoint("n2"), "the data of another cluster");
}

TEST_F(Membership, RoutersJoinAndLeave) {
  start(2, "timeouts: {router_absence: 300ms}\n");
  cluster_->configure("r2");
  cluster_->unconfigure("n1");  // any node is enough to find the others
  cluster_->start("r2");
  ASSERT_TRUE(eventually([&] { return status().routers().size() == 2; }));
  client::ConnectionOptions options = cluster_->connection_options();
  options.routers = {cluster_->endpoint("r2")};
  connection_.emplace(client::Connection::open(options).value());
  stop("r1");
  expect_follows("n1");
  EXPECT_TRUE(eventually([&] { return status().routers().size() == 1; }));
}

TEST_F(Membership, DeclaresContinueWhileTheLeadershipLeavesAndReturns) {
  start(2);
  ASSERT_TRUE(connection_->admin().declare_queue("own", {.exclusive = true}));
  int declared = 0;
  std::jthread declares([&](const std::stop_token& token) {
    for (; !token.stop_requested(); ++declared) {
      const auto result = connection_->admin().declare_exchange(fmt::format("e{}", declared));
      ASSERT_TRUE(result) << result.error().to_string();
    }
  });
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n1", "--wait"}));
  EXPECT_EQ(status().catalog_leader(), "n2");
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n1", "--cancel"}));
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n2", "--wait"}));
  declares.request_stop();
  declares.join();
  const std::uint64_t index = status().catalog_index();

  cluster_->kill("n1");
  cluster_->start("n1");
  ASSERT_TRUE(cluster_->wait_ready());
  expect_follows("n1");
  EXPECT_GT(status().catalog_index(), index);
  EXPECT_EQ(status().catalog_leader(), "n1");
  EXPECT_TRUE(connection_->admin().queue_status("own"));
}

TEST_F(Membership, RemovedLeaderExitsAndCanJoinAgainEmpty) {
  start(2);
  ASSERT_TRUE(cluster_->remove_node("n1"));
  EXPECT_TRUE(logs("n1", "event=node_removed"));
  EXPECT_TRUE(std::filesystem::exists(cluster_->data_dir("n1") + ".removed"));
  EXPECT_EQ(status().nodes().size(), 1);

  // The file names n1 as the leader again, which must not create a second cluster.
  cluster_->unconfigure("n2");
  cluster_->configure("n1");
  cluster_->configure("n2");
  cluster_->launch("n1");
  ASSERT_TRUE(logs("n1", "waiting_to_be_added"));
  ASSERT_TRUE(cluster_->succeeds({"node", "add", "n1", cluster_->endpoint("n1"), "--wait"}));
  ASSERT_TRUE(cluster_->move_shard(0, "n1"));
  expect_follows("n1");
  EXPECT_EQ(status().catalog_leader(), "n2");
}

TEST_F(Membership, RemovedNodesDoNotCreateANewClusterFromTheOldFile) {
  start(3);
  const std::string old_file = file_contents(cluster_->config());
  ASSERT_TRUE(connection_->admin().declare_queue("kept"));
  for (const char* const id : {"n1", "n2"}) ASSERT_TRUE(cluster_->remove_node(id));
  for (const char* const id : {"r1", "n3"}) stop(id);
  std::ofstream(cluster_->config()) << old_file;

  for (const char* const id : {"n1", "n2", "r1"}) cluster_->start(id);
  for (const char* const id : {"n1", "n2"}) ASSERT_TRUE(logs(id, "waiting_for_catalog_leader"));
  EXPECT_FALSE(std::filesystem::exists(cluster_->data_dir("n1")));

  // A node that has lost its marker creates a catalog, but the other one does not confirm it.
  cluster_->kill("n1");
  std::filesystem::remove(cluster_->data_dir("n1") + ".removed");
  cluster_->launch("n1");
  ASSERT_TRUE(logs("n1", "peer=n2"));
  EXPECT_NE(cluster_->run({"queue", "list", "--timeout", "3s"}).code, 0);
  for (const char* const id : {"n2", "n1"}) cluster_->kill(id);

  cluster_->start("n3");
  ASSERT_TRUE(cluster_->wait_ready());
  EXPECT_TRUE(cluster_->connect().admin().queue_status("kept"));
}

TEST_F(Membership, RemovedNodeJoinsANewClusterOnlyWithoutItsMarker) {
  cluster_.emplace(TestCluster::Options{.nodes = 3, .shards = 4});
  const std::string marker = cluster_->data_dir("n3") + ".removed";
  std::filesystem::create_directories(cluster_->directory() + "/data");
  ASSERT_TRUE(std::ofstream(marker));
  for (const std::string& id : cluster_->all_ids()) cluster_->launch(id);
  EXPECT_EQ(cluster_->process("n3").wait(kLong), 73);
  EXPECT_TRUE(logs("n3", "delete " + marker));
  std::filesystem::remove(marker);
  cluster_->start("n3");
  EXPECT_TRUE(cluster_->wait_ready());
}

TEST_F(Membership, RemovedIdJoinsAgainAtAnotherEndpoint) {
  start(2);
  ASSERT_TRUE(cluster_->remove_node("n2"));
  cluster_->configure("n2");
  replace_in_config(cluster_->endpoint("n2"), cluster_->endpoint("n2") + "-new");
  cluster_->start("n2");
  ASSERT_TRUE(cluster_->succeeds({"cluster", "apply", cluster_->config(), "--wait"}));
  expect_follows("n2");
}

TEST_F(Membership, OutdatedNodesFindTheNewLeader) {
  start(2);
  ASSERT_TRUE(cluster_->add_node("n3"));
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n3", "--wait"}));
  stop("n3");
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n1", "--wait"}));
  stop("n1");

  // The catalog of n3 and the configuration of n4 both name n1.
  cluster_->start("n3");
  ASSERT_TRUE(cluster_->add_node("n4"));
  ASSERT_TRUE(cluster_->succeeds({"node", "remove", "n3"}));
  EXPECT_EQ(cluster_->process("n3").wait(), 0);
}

TEST_F(Membership, LeaderRestoredFromBeforeItsHandoverStepsDown) {
  start(2);
  const std::string copy = cluster_->directory() + "/copy";
  stop("n1");
  std::filesystem::copy(cluster_->data_dir("n1"), copy, std::filesystem::copy_options::recursive);
  cluster_->start("n1");
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n1", "--wait"}));
  stop("n1");
  std::filesystem::remove_all(cluster_->data_dir("n1"));
  std::filesystem::rename(copy, cluster_->data_dir("n1"));
  std::filesystem::remove(cluster_->data_dir("n1") + ".log_ends");  // as in a disk image
  cluster_->launch("n1");
  ASSERT_TRUE(logs("n1", "event=link_up node=n2"));
  ASSERT_TRUE(cluster_->succeeds({"node", "remove", "n1"}));
  EXPECT_EQ(cluster_->process("n1").wait(), 0);
  expect_follows("n2");
}

TEST_F(Membership, SuccessorRecoversItsCatalogFromAFollower) {
  start(2);
  ASSERT_TRUE(cluster_->succeeds({"node", "drain", "n1", "--wait"}));
  expect_follows("n2");
  stop("n2");
  std::filesystem::remove(cluster_->data_dir("n2") + "/catalog.db");
  Process recover("segue-node",
                  {"--config", cluster_->config(), "--id", "n2", "--recover-catalog"});
  ASSERT_EQ(recover.wait(), 0) << recover.stderr_text();
  cluster_->start("n2");
  ASSERT_TRUE(cluster_->wait_ready());
  expect_follows("n2");
}

}  // namespace
}  // namespace segue
