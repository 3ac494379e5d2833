// Tests `segue up` next to another cluster, and while its own cluster grows and shrinks.

#include <gtest/gtest.h>

#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

class SegueUp : public testing::Test {
 protected:
  SegueUp() : other_({.routers = 1, .nodes = 1, .shards = 2}) { other_.start_all(); }

  // Writes a one-node configuration and returns its path.
  std::string config(const std::string& router, const std::string& data_dir) const {
    const std::string& path = directory_.path();
    return directory_.write("cluster.yaml",
                            "cluster: mine\nshards: 2\nrouters:\n  - {id: r1, " + router +
                                "}\nnodes:\n  - {id: n1, endpoint: 'ipc://" + path + "/n1'}\n" +
                                kSmallWal + "  data_dir: " + data_dir + "\n");
  }
  std::string logs() const { return directory_.path() + "/up"; }

  TestCluster other_;
  const TempDir directory_;
};

TEST_F(SegueUp, IsNotReadyWhenAnotherClusterAnswersAtItsEndpoint) {
  const std::string file = config(
      "endpoint: '" + other_.endpoint("r1") + "', listen: 'ipc://" + directory_.path() + "/r1'",
      directory_.path() + "/data");
  Process up("segue", {"up", "-c", file, "-d", logs(), "--ready-timeout", "1s"});
  EXPECT_EQ(up.wait(), 75) << up.stderr_text();
  EXPECT_EQ(up.stdout_text(), "");
  EXPECT_NE(up.stderr_text().find("is served by another router"), std::string::npos)
      << up.stderr_text();
}

TEST_F(SegueUp, AppliesDefinitionsAndReportsDifferences) {
  const std::string router = "ipc://" + directory_.path() + "/r1";
  const std::string file = config("endpoint: '" + router + "'", directory_.path() + "/data");
  const std::string document = directory_.write("definitions.yaml", "queues:\n  - name: jobs\n");
  const std::vector<std::string> command = {"up",    "-c", file, "-d", logs(), "--definitions",
                                            document};
  {
    Process up("segue", command);
    ASSERT_TRUE(up.wait_for_stdout("READY")) << up.stderr_text();
    client::ConnectionOptions options;
    options.routers = {router};
    client::Connection connection = client::Connection::open(options).value();
    EXPECT_TRUE(connection.admin().find_queue("jobs"));
    EXPECT_EQ(up.terminate(), 0);
  }
  directory_.write("definitions.yaml", "queues:\n  - {name: jobs, auto_delete: true}\n");
  Process up("segue", command);
  ASSERT_TRUE(up.wait_for_stdout("READY")) << up.stderr_text();
  EXPECT_NE(up.stderr_text().find("auto_delete is false, wanted true"), std::string::npos)
      << up.stderr_text();
  EXPECT_EQ(up.terminate(), 0);
}

TEST_F(SegueUp, RefusesInvalidDefinitions) {
  const std::string file =
      config("endpoint: 'ipc://" + directory_.path() + "/r1'", directory_.path() + "/data");
  const std::string document = directory_.write("definitions.json", "{\"queues\": [],}");
  Process up("segue", {"up", "-c", file, "-d", logs(), "--definitions", document});
  EXPECT_EQ(up.wait(), 64) << up.stderr_text();
  EXPECT_NE(up.stderr_text().find(document + ": not valid JSON"), std::string::npos)
      << up.stderr_text();
}

TEST_F(SegueUp, ReportsTheExitCodeAndLogOfAFailedProcess) {
  const std::string file = config("endpoint: 'ipc://" + directory_.path() + "/r1'", "/proc/none");
  for (int run = 0; run < 2; ++run) {
    Process up("segue", {"up", "-c", file, "-d", logs()});
    EXPECT_EQ(up.wait(), 78) << up.stderr_text();
    const std::string err = up.stderr_text();
    EXPECT_NE(err.find("segue: node n1 ended: exit code 78 (/proc/none/n1: "), std::string::npos)
        << err;
    const std::size_t word = err.find("node_not_started");
    ASSERT_NE(word, std::string::npos) << err;
    EXPECT_EQ(err.find("node_not_started", word + 1), std::string::npos) << err;
  }
}

// Runs the `segue` tool, expects it to succeed and returns its output.
std::string output_at(const std::string& router, const std::vector<std::string>& arguments) {
  Process tool("segue", arguments, {"SEGUE_ROUTER=" + router});
  EXPECT_EQ(tool.wait(kLong), 0) << testing::PrintToString(arguments) << tool.stderr_text();
  return tool.stdout_text();
}

TEST(SegueUpResize, RemembersAddedNodesAndNeverRestartsRemovedOnes) {
  const TempDir directory;
  const std::string& data = directory.path();
  const std::string router = "ipc://" + data + "/r1.sock";
  Process up("segue", {"up", "--nodes", "1", "-d", data, "-e", router});
  ASSERT_TRUE(up.wait_for_stdout("READY", kLong)) << up.stderr_text();
  output_at(router, {"queue", "declare", "jobs"});
  output_at(router, {"publish", "--queue", "jobs", "--body", "kept", "--confirm"});
  output_at(router, {"up", "--nodes", "2", "-d", data});
  output_at(router, {"node", "drain", "n1", "--wait"});
  output_at(router, {"node", "remove", "n1"});
  ASSERT_TRUE(up.wait_for_stderr("node n1 was removed")) << up.stderr_text();
  std::filesystem::remove_all(data + "/n1");
  EXPECT_EQ(up.terminate(), 0);
  EXPECT_EQ(up.stderr_text().find("restart"), std::string::npos) << up.stderr_text();

  Process again("segue", {"up", "-d", data, "-e", router});
  ASSERT_TRUE(again.wait_for_stdout("READY", kLong)) << again.stderr_text();
  EXPECT_FALSE(std::filesystem::exists(data + "/n1"));
  EXPECT_EQ(output_at(router, {"consume", "jobs", "--count", "1"}), "kept\n");
  output_at(router, {"queue", "declare", "more"});
}

TEST(SegueUpResize, FollowsItsConfigurationFile) {
  TestCluster cluster({.routers = 1, .nodes = 1, .shards = 2});
  const std::vector<std::string> command{"up", "-c", cluster.config(), "-d", cluster.directory()};
  Process up("segue", command);
  ASSERT_TRUE(up.wait_for_stdout("READY", kLong)) << up.stderr_text();
  cluster.configure("n2");
  ASSERT_TRUE(cluster.succeeds({"cluster", "apply", cluster.config(), "--wait"}));
  ASSERT_TRUE(cluster.succeeds({"node", "drain", "n1", "--wait"}));
  ASSERT_TRUE(cluster.succeeds({"node", "remove", "n1"}));
  ASSERT_TRUE(up.wait_for_stderr("node n1 was removed")) << up.stderr_text();
  EXPECT_EQ(up.terminate(), 0);

  Process again("segue", command);
  ASSERT_TRUE(again.wait_for_stdout("READY", kLong)) << again.stderr_text();
  EXPECT_TRUE(again.wait_for_stderr("not starting n1"));
}

TEST(SegueUpResize, StartsWithoutADeletedRouterButNotWithoutAMemberNode) {
  TestCluster cluster({.routers = 2, .nodes = 3, .shards = 3});
  std::vector<std::string> command{"up", "-c", cluster.config(), "-d", cluster.directory()};
  for (const char* const deleted : {"r2", "n3"}) {
    Process up("segue", command);
    ASSERT_TRUE(up.wait_for_stdout("READY", kLong)) << up.stderr_text();
    EXPECT_EQ(up.terminate(), 0);
    cluster.unconfigure(deleted);
  }
  command.insert(command.end(), {"--ready-timeout", "10s"});
  Process up("segue", command);
  EXPECT_EQ(up.wait(kLong), 75);
  EXPECT_TRUE(up.wait_for_stderr("node n3 is still a member")) << up.stderr_text();
}

}  // namespace
}  // namespace segue
