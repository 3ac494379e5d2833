// Runs `segue node`, `shard`, `rebalance` and `cluster apply` against real processes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "common/monitoring/cluster_health.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/filled_queue.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

class PlacementCommands : public testing::Test {
 protected:
  using Words = std::vector<std::string>;

  void SetUp() override {
    cluster_.start_all();
    ASSERT_TRUE(cluster_.succeeds({"rebalance", "--apply", "--wait"}));
  }

  void expect(const Words& arguments, int code, const std::string& text) {
    const CommandResult result = cluster_.run(arguments);
    EXPECT_EQ(result.code, code) << testing::PrintToString(arguments) << result.err
                                 << cluster_.logs();
    EXPECT_THAT(result.out + result.err, testing::HasSubstr(text));
  }
  /// Starts a command and waits until it has printed `text`.
  std::unique_ptr<Process> begin(const Words& arguments, const std::string& text) {
    auto tool = std::make_unique<Process>("segue", arguments,
                                          Words{"SEGUE_ROUTER=" + cluster_.endpoint("r1")});
    EXPECT_TRUE(eventually([&] {
      return (tool->stdout_text() + tool->stderr_text()).find(text) != std::string::npos;
    })) << tool->stderr_text();
    return tool;
  }
  v1::ClusterStatusOk status() { return shard_status(cluster_.connect().admin()).value(); }
  /// Returns the shard count of each node, such as "n1:3 n2:3 ".
  std::string counts() {
    const v1::ClusterStatusOk now = status();
    std::string text;
    for (const v1::NodeDescription& node : now.nodes())
      text += fmt::format("{}:{} ", node.id(), node.shards());
    return text;
  }
  /// Fills a queue, so that its shard takes minutes to move at 1 KiB per second.
  QueueDescription fill_queue() {
    Connection connection = cluster_.connect();
    EXPECT_TRUE(connection.admin().declare_queue("q"));
    EXPECT_TRUE(fill(connection, "q", 3000));
    return connection.admin().queue_status("q").value();
  }

  TestCluster cluster_{{.nodes = 2, .shards = 6}};
};

TEST_F(PlacementCommands, RefusalsGiveTheReasonAndChangeNothing) {
  expect({"node", "remove", "n2"}, 1, "still owns 3 shards");
  expect({"node", "drain", "n1", "n2"}, 1, "last active node");
  expect({"node", "drain", "\xff"}, 1, "not a member");
  expect({"node", "add", "n3", "nowhere"}, 64, "port");
  expect({"shard", "move", "6", "n1"}, 1, "no shard 6");
  expect({"shard", "move", "0"}, 64, "target");
  expect({"rebalance"}, 64, "--dry-run");
  const TestCluster other({.nodes = 1, .shards = 5});
  expect({"cluster", "apply", other.config()}, 1, "describes node n1 at");
  expect({"cluster", "apply", cluster_.config()}, 0, "Nothing to do");
  EXPECT_EQ(counts(), "n1:3 n2:3 ");
}

TEST_F(PlacementCommands, RebalanceFillsAnAddedNode) {
  cluster_.configure("n3");
  const auto adding = begin({"node", "add", "n3", cluster_.endpoint("n3"), "--wait"}, "waiting");
  cluster_.launch("n3");
  ASSERT_EQ(adding->wait(kLong), 0) << adding->stderr_text();
  expect({"rebalance", "--dry-run"}, 0, "move 2 shards");
  expect({"node", "drain", "n1", "--dry-run"}, 0, "move 3 shards");
  expect({"rebalance", "--cancel"}, 0, "Nothing to do");
  EXPECT_EQ(counts(), "n1:3 n2:3 n3:0 ");
  expect({"rebalance", "--apply", "--wait", "--json"}, 0, R"("state":"done")");
  EXPECT_EQ(counts(), "n1:2 n2:2 n3:2 ");
}

TEST_F(PlacementCommands, ApplyReplacesTheCatalogLeader) {
  cluster_.configure("n3");
  cluster_.unconfigure("n1");
  expect({"cluster", "apply", cluster_.config(), "--dry-run"}, 0, "drain node n1\nmove 3 shards");
  EXPECT_EQ(counts(), "n1:3 n2:3 ");
  cluster_.start("n3");
  expect({"cluster", "apply", cluster_.config(), "--wait"}, 0, "remove node n1");
  EXPECT_EQ(cluster_.process("n1").wait(kLong), 0);
  EXPECT_EQ(counts(), "n2:3 n3:3 ");
  expect({"cluster", "apply", cluster_.config()}, 0, "Nothing to do");
}

TEST_F(PlacementCommands, CancellingFailsTheWaitingCommand) {
  const QueueDescription queue = fill_queue();
  const std::string shard = std::to_string(queue.shard);
  const std::string target = queue.node == "n1" ? "n2" : "n1";
  const auto waiting = begin({"shard", "move", shard, target, "--rate", "1KiB", "--wait"}, " left");
  expect({"shard", "list"}, 0, "to " + target);
  expect({"status"}, 0, "moving 1 shard");
  expect({"shard", "move", shard, "--cancel"}, 0, "cancel the move");
  EXPECT_EQ(waiting->wait(kLong), 1);
  EXPECT_THAT(waiting->stderr_text(), testing::HasSubstr("was cancelled"));
  EXPECT_EQ(cluster_.node_of(queue.shard), queue.node);

  expect({"node", "drain", queue.node, "--rate", "1KiB"}, 0, "background");
  expect({"rebalance", "--cancel"}, 0, "Nothing to do");
  expect({"cluster", "apply", cluster_.config(), "--cancel"}, 0, "stop draining");
  EXPECT_FALSE(is_moving(status().shards()[queue.shard]));
}

TEST_F(PlacementCommands, StatusShowsAShardThatItsRunningNodeLacks) {
  const std::string old_copy = cluster_.directory() + "/old";
  std::uint32_t shard = 0;
  while (cluster_.node_of(shard) != "n1") ++shard;
  ASSERT_TRUE(cluster_.succeeds({"backup", "--online", old_copy, "--node", "n2"}));
  ASSERT_TRUE(cluster_.move_shard(shard, "n2"));
  cluster_.kill("n2");
  std::filesystem::remove_all(cluster_.data_dir("n2"));
  ASSERT_TRUE(cluster_.succeeds({"restore", old_copy, cluster_.data_dir("n2")}));
  cluster_.launch("n2");
  EXPECT_TRUE(eventually([&] {
    const CommandResult result = cluster_.run({"status"});
    return result.code == 1 && result.out.find("1 of them DOWN") != std::string::npos;
  })) << cluster_.run({"shard", "list"}).out;
}

TEST_F(PlacementCommands, ADrainOutlastsTheCommandAndAllProcesses) {
  const QueueDescription queue = fill_queue();
  EXPECT_EQ(begin({"node", "drain", queue.node, "--rate", "1KiB", "--wait"}, "FROM")->terminate(),
            130);
  const auto waiting = begin({"node", "drain", queue.node, "--wait"}, "FROM");
  for (const char* id : {"r1", "n1", "n2"}) cluster_.kill(id);
  cluster_.start_all();
  expect({"node", "list"}, 0, "draining");
  EXPECT_EQ(status().shards()[queue.shard].placement().move().bytes_per_second(), 1024u);
  expect({"node", "drain", queue.node, "--rate", "0"}, 0, "background");
  ASSERT_EQ(waiting->wait(kLong), 0) << waiting->stderr_text() << cluster_.logs();
  expect({"node", "list"}, 0, "drained");
  EXPECT_EQ(cluster_.connect().admin().queue_status("q").value().ready, queue.ready);
}

}  // namespace
}  // namespace segue::client
