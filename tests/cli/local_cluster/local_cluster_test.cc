#include "cli/local_cluster/local_cluster.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <thread>

#include "cli/local_cluster/cluster_plan.h"
#include "cli/local_cluster/cluster_readiness.h"
#include "cli/local_cluster/listen_check.h"
#include "common/process/machine.h"
#include "common/zmq/zmq_socket.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"

namespace segue::cli {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// A directory of shell scripts that stand in for segue-node and segue-router.
class FakeBinaries {
 public:
  void script(const std::string& name, const std::string& text) {
    const std::string path = directory.write(name, "#!/bin/sh\n" + text + "\n");
    ::chmod(path.c_str(), 0755);
  }
  // Writes a script that runs until SIGTERM and then prints "stopped".
  void well_behaved(const std::string& name) {
    script(name,
           "trap 'echo stopped; exit 0' TERM\necho \"started $*\"\n"
           "while :; do sleep 0.05 & wait $!; done");
  }

  LocalCluster::Options options(bool restart = true) const {
    return {directory.path() + "/cluster.yaml", directory.path(), directory.path(), restart};
  }
  std::string log(const std::string& id) const {
    std::ifstream file(directory.path() + "/" + id + ".log");
    return std::string(std::istreambuf_iterator<char>(file), {});
  }
  // Waits until the log of process `id` contains `text`.
  bool wait_for_log(const std::string& id, const std::string& text) const {
    return eventually([&] { return log(id).find(text) != std::string::npos; });
  }

  TempDir directory;
};

ClusterConfig one_of_each() {
  ClusterConfig config;
  config.routers.push_back({"r1", "tcp://127.0.0.1:1", "tcp://127.0.0.1:1"});
  config.nodes.push_back({"n1", "tcp://127.0.0.1:2", "tcp://127.0.0.1:2", "data/n1", 1u << 30});
  return config;
}

// Polls until an event of `kind` occurs. Returns nullopt on timeout.
std::optional<LocalCluster::Event> wait_for(LocalCluster& cluster, LocalCluster::Event::Kind kind) {
  std::optional<LocalCluster::Event> found;
  const bool occurred = eventually([&] {
    for (const LocalCluster::Event& event : cluster.poll(SystemClock().now())) {
      if (!found && event.kind == kind) found = event;
    }
    return found.has_value();
  });
  return occurred ? found : std::nullopt;
}

TEST(LocalCluster, RunsEveryProcessWithItsIdAndStopsThem) {
  FakeBinaries fake;
  fake.well_behaved("segue-node");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  EXPECT_TRUE(fake.wait_for_log(
      "n1", "started --config " + fake.directory.path() + "/cluster.yaml --id n1"));
  EXPECT_TRUE(fake.wait_for_log("r1", "--id r1"));
  EXPECT_TRUE(cluster.stop(seconds(10)));
  EXPECT_TRUE(cluster.none_running());
  EXPECT_NE(fake.log("n1").find("stopped"), std::string::npos);
  EXPECT_NE(fake.log("r1").find("stopped"), std::string::npos);
}

TEST(LocalCluster, RestartsKilledProcess) {
  FakeBinaries fake;
  fake.well_behaved("segue-node");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  const pid_t before = cluster.members()[0].pid;
  ::kill(before, SIGKILL);
  const auto died = wait_for(cluster, LocalCluster::Event::Kind::kDied);
  ASSERT_TRUE(died.has_value());
  EXPECT_EQ(died->id, "n1");
  EXPECT_EQ(died->text, "node n1 ended: signal 9 (Killed); restarting in 500 ms");
  ASSERT_TRUE(wait_for(cluster, LocalCluster::Event::Kind::kStarted).has_value());
  EXPECT_EQ(cluster.members()[0].restarts, 1u);
  EXPECT_NE(cluster.members()[0].pid, before);
}

TEST(LocalCluster, DoesNotRestartWhenDisabled) {
  FakeBinaries fake;
  fake.well_behaved("segue-node");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options(false));
  ASSERT_TRUE(cluster.start().is_ok());
  ::kill(cluster.members()[1].pid, SIGKILL);
  const auto gone = wait_for(cluster, LocalCluster::Event::Kind::kGaveUp);
  ASSERT_TRUE(gone.has_value());
  EXPECT_EQ(gone->id, "r1");
  EXPECT_FALSE(cluster.none_running());
}

TEST(LocalCluster, StopsAndRestartsOneProcessOnRequest) {
  FakeBinaries fake;
  fake.well_behaved("segue-node");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  EXPECT_EQ(cluster.start_again("n1").code(), Code::kPreconditionFailed);
  const pid_t before = cluster.members()[0].pid;
  ASSERT_TRUE(cluster.end("n1", SIGKILL, seconds(10)).is_ok());
  EXPECT_EQ(::kill(before, 0), -1);
  EXPECT_EQ(cluster.members()[0].pid, -1);
  EXPECT_TRUE(cluster.poll(SystemClock().now() + seconds(60)).empty());
  EXPECT_EQ(cluster.end("n1", SIGKILL, seconds(10)).code(), Code::kPreconditionFailed);

  ASSERT_TRUE(cluster.start_again("n1").is_ok());
  EXPECT_EQ(cluster.members()[0].restarts, 1u);
  ASSERT_TRUE(fake.wait_for_log("n1", "started"));
  ::kill(cluster.members()[0].pid, SIGKILL);
  EXPECT_TRUE(wait_for(cluster, LocalCluster::Event::Kind::kDied).has_value());
  EXPECT_EQ(cluster.end("none", SIGTERM, seconds(10)).code(), Code::kPreconditionFailed);
}

TEST(LocalCluster, TimesOutWhenProcessIgnoresSignal) {
  FakeBinaries fake;
  fake.script("segue-node", "trap '' TERM\necho ready\nwhile :; do sleep 0.05; done");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  ASSERT_TRUE(fake.wait_for_log("n1", "ready"));
  EXPECT_EQ(cluster.end("n1", SIGTERM, milliseconds(100)).code(), Code::kTimeout);
}

TEST(LocalCluster, DoesNotRestartAfterConfigurationError) {
  FakeBinaries fake;
  fake.script("segue-node", "echo 'the key is wrong'; exit 64");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  const auto gone = wait_for(cluster, LocalCluster::Event::Kind::kGaveUp);
  ASSERT_TRUE(gone.has_value());
  EXPECT_EQ(gone->text, "node n1 ended: exit code 64");
  EXPECT_EQ(cluster.log_tail("n1", 5), "the key is wrong\n");
}

TEST(LocalCluster, KillsProcessThatIgnoresSigterm) {
  FakeBinaries fake;
  fake.script("segue-node", "trap '' TERM\necho ready\nwhile :; do sleep 0.05; done");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  ASSERT_TRUE(fake.wait_for_log("n1", "ready"));
  const pid_t node = cluster.members()[0].pid;
  EXPECT_FALSE(cluster.stop(milliseconds(300)));
  EXPECT_EQ(::kill(node, 0), -1);
  EXPECT_EQ(errno, ESRCH);
}

TEST(LocalCluster, ReportsMissingProgram) {
  FakeBinaries fake;
  fake.well_behaved("segue-node");
  LocalCluster cluster(one_of_each(), fake.options());
  const Status status = cluster.start();
  ASSERT_FALSE(status.is_ok());
  EXPECT_EQ(status.message(),
            "cannot run " + fake.directory.path() + "/segue-router: No such file or directory");
  EXPECT_TRUE(cluster.none_running());
}

TEST(LocalCluster, ReturnsLogTail) {
  FakeBinaries fake;
  fake.script("segue-node", "for i in 1 2 3 4 5; do echo line $i; done; exit 64");
  fake.well_behaved("segue-router");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  ASSERT_TRUE(wait_for(cluster, LocalCluster::Event::Kind::kGaveUp).has_value());
  EXPECT_EQ(cluster.log_tail("n1", 2), "line 4\nline 5\n");
  EXPECT_EQ(cluster.log_tail("n1", 100), "line 1\nline 2\nline 3\nline 4\nline 5\n");
  EXPECT_EQ(cluster.log_tail("none", 2), "");
  std::ofstream(fake.directory.path() + "/n1.log", std::ios::trunc);
  EXPECT_EQ(cluster.log_tail("n1", 2), "");
}

TEST(LocalCluster, OmitsEarlierRunsFromLogTailAndReportsExitCode) {
  FakeBinaries fake;
  fake.script("segue-node", "echo line of $$; exit 73");
  fake.well_behaved("segue-router");
  fake.directory.write("n1.log", "line of an earlier run\n");
  LocalCluster cluster(one_of_each(), fake.options());
  ASSERT_TRUE(cluster.start().is_ok());
  const pid_t pid = cluster.members()[0].pid;
  const auto end = wait_for(cluster, LocalCluster::Event::Kind::kGaveUp);
  ASSERT_TRUE(end.has_value());
  EXPECT_EQ(end->exit_code, 73);
  EXPECT_EQ(cluster.log_tail("n1", 10), "line of " + std::to_string(pid) + "\n");
}

TEST(LocalCluster, ExtractsReasonOfLastProblem) {
  EXPECT_EQ(
      last_problem("a WARN reason=\"first\"\nb ERROR reason=\"the \\\"second\\\"\" c=d\nend\n")
          .reason,
      "the \"second\"");
  EXPECT_EQ(last_problem(R"({"time":"t","level":"ERROR","reason":"json"})").reason, "json");
  EXPECT_EQ(last_problem("t ERROR reason=\"cut").reason, "cut");
  EXPECT_EQ(last_problem("t ERROR nothing").reason, "");
}

TEST(LocalCluster, ReadsAFieldFromBothLogFormats) {
  for (const char* line : {R"(t INFO event=listening name="a b" address=h:1)",
                           R"({"event":"listening","name":"a b","address":"h:1"})"}) {
    EXPECT_EQ(log_field(line, "name"), "a b");
    EXPECT_EQ(log_field(line, "address"), "h:1");
    EXPECT_EQ(log_field(line, "dress"), "");
  }
}

TEST(LocalCluster, FindsLastWarningOrError) {
  EXPECT_EQ(last_problem("t1 WARN event=a\nt2 ERROR event=b advice=c\nt3 INFO event=d\n").line,
            "ERROR event=b advice=c");
  EXPECT_EQ(last_problem("{\"time\":\"t\",\"level\":\"WARN\",\"event\":\"e\"}\n").line,
            "\"level\":\"WARN\",\"event\":\"e\"}");
  EXPECT_EQ(last_problem("t3 INFO event=d\n").line, "");
}

TEST(ClusterReadiness, IdentifiesOwnRouterByPid) {
  v1::ClusterStatusOk cluster;
  cluster.add_routers()->set_id("r1");
  cluster.add_routers()->set_id("r2");
  cluster.mutable_routers(1)->set_self(true);
  cluster.mutable_routers(1)->set_pid(17);
  cluster.mutable_routers(1)->set_machine(machine_name());
  const std::vector<LocalCluster::Member> members{{"r1", true, "", 16}, {"r2", true, "", 17}};
  EXPECT_TRUE(ClusterReadiness::is_own(cluster, members, "r2"));
  EXPECT_FALSE(ClusterReadiness::is_own(cluster, members, "r1"));
  EXPECT_FALSE(ClusterReadiness::is_own(cluster, {{"r2", true, "", 18}}, "r2"));
  EXPECT_FALSE(ClusterReadiness::is_own(cluster, {{"r2", true, "", -1}}, "r2"));
  cluster.mutable_routers(1)->set_machine("another");
  EXPECT_FALSE(ClusterReadiness::is_own(cluster, members, "r2"));
}

TEST(ListenCheck, RejectsEndpointInUse) {
  const TempDir directory;
  ZmqContext context;
  ZmqSocket taken(context, ZmqSocket::Kind::kRouter, {});
  ASSERT_TRUE(taken.bind("tcp://127.0.0.1:*").is_ok());
  const std::string tcp = taken.bound_endpoint();
  EXPECT_EQ(can_listen(tcp).message(), "cannot listen on " + tcp + ": Address already in use");
  EXPECT_FALSE(can_listen("tcp://*:" + tcp.substr(tcp.rfind(':') + 1)).is_ok());
  for (const std::string& ipc :
       {"ipc://" + directory.path() + "/s", "ipc://@segue-test-" + std::to_string(::getpid())}) {
    EXPECT_TRUE(can_listen(ipc).is_ok());
    ZmqSocket socket(context, ZmqSocket::Kind::kRouter, {});
    ASSERT_TRUE(socket.bind(ipc).is_ok());
    EXPECT_FALSE(can_listen(ipc).is_ok()) << ipc;
  }
  // A leftover file at the socket's path has no listener, so the endpoint counts as free.
  EXPECT_TRUE(can_listen("ipc://" + directory.write("old", "")).is_ok());
  EXPECT_TRUE(can_listen("tcp://127.0.0.1:0").is_ok());
  EXPECT_TRUE(can_listen("tcp://no such host:80").is_ok());
}

TEST(ChildProcess, ReportsCpuTime) {
  EXPECT_TRUE(process_cpu_seconds(::getpid()).has_value());
  EXPECT_FALSE(process_cpu_seconds(0).has_value());
}

TEST(ClusterPlan, GeneratesValidConfiguration) {
  const TempDir directory;
  const Result<std::string> yaml = cluster_yaml({directory.path(), 3, "tcp://127.0.0.1:5680"});
  ASSERT_TRUE(yaml.is_ok());
  const Result<ClusterConfig> config =
      parse_cluster_config(*yaml, "cluster.yaml", process_environment());
  ASSERT_TRUE(config.is_ok()) << config.status().message();
  EXPECT_EQ(config->nodes.size(), 3u);
  EXPECT_EQ(config->nodes[2].endpoint, "ipc://" + directory.path() + "/n3.sock");
  EXPECT_EQ(config->nodes[2].data_dir, directory.path() + "/n3");
  EXPECT_TRUE(config->durability.sync);
}

TEST(ClusterPlan, UsesTcpWhenSocketPathIsTooLong) {
  const std::string deep = "/" + std::string(120, 'x') + "/$HOME \"q\"";
  const Result<std::string> yaml = cluster_yaml({deep, 2, "tcp://127.0.0.1:5680"});
  ASSERT_TRUE(yaml.is_ok());
  const Result<ClusterConfig> config =
      parse_cluster_config(*yaml, "cluster.yaml", process_environment());
  ASSERT_TRUE(config.is_ok()) << config.status().message();
  EXPECT_TRUE(config->nodes[0].endpoint.starts_with("tcp://127.0.0.1:"));
  EXPECT_EQ(config->storage.data_dir, deep);
  EXPECT_FALSE(config->security.cluster_key_files.empty());
}

// Requests 512 ports. Without reservations, the kernel would almost certainly return one twice.
TEST(ClusterPlan, NeverAssignsAPortTwice) {
  const std::string deep = "/" + std::string(120, 'x');
  std::set<std::string> endpoints;
  for (int cluster = 0; cluster < 16; ++cluster) {
    const Result<ClusterConfig> config = parse_cluster_config(
        *cluster_yaml({deep, 32, "tcp://127.0.0.1:5680"}), "cluster.yaml", process_environment());
    ASSERT_TRUE(config.is_ok()) << config.status().message();
    for (const NodeConfig& node : config->nodes) {
      ASSERT_TRUE(endpoints.insert(node.endpoint).second) << node.endpoint;
      ASSERT_TRUE(can_listen(node.endpoint).is_ok()) << node.endpoint;
    }
  }
}

TEST(ClusterPlan, FindsTheNodesThatHaveRunAndWereNotRemoved) {
  const TempDir directory;
  EXPECT_TRUE(nodes_with_data(directory.path()).empty());
  for (const char* name : {"n1", "n1.removed", "n2", "n3.sock", "n4.started", "n10", "logs"}) {
    directory.write(name, "");
  }
  EXPECT_EQ(nodes_with_data(directory.path()), (std::vector<std::string>{"n2", "n4", "n10"}));
}

TEST(ClusterPlan, GrowsWithoutReusingARemovedId) {
  const TempDir directory;
  EXPECT_EQ(grow_cluster_yaml(directory.path(), 2).status().code(), Code::kPreconditionFailed);
  const std::string path =
      directory.write("cluster.yaml", *cluster_yaml({directory.path(), 2, "tcp://127.0.0.1:5680"}));
  directory.write("n1.removed", "");
  EXPECT_EQ(*grow_cluster_yaml(directory.path(), 3), (std::vector<std::string>{"n3", "n4"}));
  EXPECT_TRUE(grow_cluster_yaml(directory.path(), 3)->empty());
  EXPECT_EQ(grow_cluster_yaml(directory.path(), 2).status().code(), Code::kPreconditionFailed);
  EXPECT_EQ(load_cluster_config(path, process_environment())->node_ids(), "n1, n2, n3, n4");
}

}  // namespace
}  // namespace segue::cli
