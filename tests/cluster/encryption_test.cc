// Keys keep outsiders away from real routers and nodes, and can be rotated while clients run.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/zmq/curve_keys.h"
#include "common/zmq/key_file.h"
#include "common/zmq/outgoing_connection.h"
#include "segue/v1/peer.pb.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

using testing::HasSubstr;

class Encryption : public testing::Test {
 protected:
  /// Configures a cluster with these `security` settings, and generates the keys a, b and c.
  void configure(const std::string& security, int routers = 1, int nodes = 1) {
    cluster_.emplace(TestCluster::Options{
        .routers = routers, .nodes = nodes, .yaml = "security: {" + security + "}\n"});
    for (const char* name : {"a", "b", "c"}) {
      EXPECT_EQ(Process("segue", {"keygen", path(name)}).wait(), 0);
    }
  }
  void add_setting(const std::string& id, const std::string& setting) {
    std::string text = file_contents(cluster_->config());
    text.insert(text.find("    endpoint: " + cluster_->endpoint(id)), "    " + setting + "\n");
    std::ofstream(cluster_->config()) << text;
  }
  std::string path(const std::string& name) const { return cluster_->directory() + "/" + name; }
  std::string secret(const std::string& name) const { return read_secret_key(path(name)).value(); }

  /// Returns whether a server sends any reply to a peer with these keys.
  bool answers(const std::string& id, const CurveKeys& keys) {
    ZmqContext context;
    Poller poller;
    ZmqSocket::Options options;
    options.curve = keys;
    OutgoingConnection connection(context, poller, options);
    EXPECT_TRUE(connection.open(cluster_->endpoint(id)));
    v1::PeerFrame frame;
    frame.mutable_link()->set_epoch(1);
    frame.mutable_link()->set_sequence(1);
    frame.mutable_hello();
    connection.send(frame.SerializeAsString(), {}, false);
    bool answered = false;
    EXPECT_TRUE(eventually([&] {
      const bool failed = connection.failure() != ZmqSocket::Failure::kNone;
      WireMessage message;
      answered = connection.receive(message);
      return answered || failed;
    }));
    return answered;
  }

  /// Expects the CLI to fail its handshake with r1.
  void expect_no_handshake(std::vector<std::string> arguments) {
    arguments.insert(arguments.end(),
                     {"status", "-r", cluster_->endpoint("r1"), "--timeout=300ms"});
    EXPECT_TRUE(eventually([&] {
      Process status("segue", arguments);
      return status.wait() == 69 && status.wait_for_stderr("check --router-key-file");
    }));
  }

  std::optional<TestCluster> cluster_;
};

TEST_F(Encryption, NodeAnswersOnlyHoldersOfTheClusterKey) {
  configure("cluster_key_file: a");
  cluster_->start_all();
  const std::string node = public_key_of(secret("a"));
  EXPECT_TRUE(answers("n1", {secret("a"), {node}}));
  EXPECT_FALSE(answers("n1", {secret("b"), {node}}));
  EXPECT_FALSE(answers("n1", {}));
}

TEST_F(Encryption, MemberWithTheWrongKeyLogsTheCause) {
  configure("cluster_key_file: '${KEY}'");
  cluster_->start("n1", {"KEY=a"});
  cluster_->launch("r1", {"KEY=b"});
  EXPECT_TRUE(cluster_->process("r1").wait_for_stderr("security.cluster_key_file"));
}

TEST_F(Encryption, RouterAndClientCheckEachOthersKeys) {
  configure("router_key_file: a, client_keys_file: b.pub");
  const std::string plain = "ipc://" + path("plain");
  add_setting("r1", "plain_listen: " + plain);
  Process up("segue", {"up", "--config", cluster_->config(), "--data-dir", path("up")});
  ASSERT_TRUE(up.wait_for_stdout("READY", kLong)) << up.stderr_text();

  Process listed("segue", {"status", "-r", cluster_->endpoint("r1")},
                 {"SEGUE_ROUTER_KEY_FILE=" + path("a.pub"), "SEGUE_CLIENT_KEY_FILE=" + path("b")});
  EXPECT_EQ(listed.wait(), 0) << listed.stderr_text();
  EXPECT_EQ(Process("segue", {"status", "-r", plain}).wait(), 0);
  expect_no_handshake({});
  expect_no_handshake({"--router-key-file", path("a.pub"), "--client-key-file", path("c")});
  expect_no_handshake({"--router-key-file", path("c.pub"), "--client-key-file", path("b")});
  // A client with keys never falls back to an unencrypted connection.
  expect_no_handshake({"--router-key-file", path("c.pub"), "-r", plain});
  for (const char* option : {"--router-key-file", "--client-key-file"}) {
    EXPECT_EQ(Process("segue", {"status", "-r", plain, option, path("b")}).wait(), 64);
  }
  EXPECT_EQ(up.terminate(), 0);
}

TEST_F(Encryption, ClusterKeyRotatesByRollingRestarts) {
  configure("cluster_key_file: ['${USE:-a}', '${ACCEPT:-a}']", 1, 2);
  cluster_->start_all();
  client::Connection connection = cluster_->connect();
  ASSERT_TRUE(connection.admin().declare_queue("dead"));
  std::uint64_t sent = 0;
  for (const auto& [use, accept] : {std::pair("USE=a", "ACCEPT=b"), std::pair("USE=b", "ACCEPT=a"),
                                    std::pair("USE=b", "ACCEPT=b")}) {
    for (const char* id : {"n1", "r1", "n2"}) {
      ASSERT_EQ(cluster_->process(id).terminate(), 0);
      cluster_->start(id, {use, accept});
      // A dead letter from a new queue needs the router, catalog and dead-letter links.
      const std::string queue = fmt::format("q{}", ++sent);
      client::QueueOptions expiring;
      expiring.arguments = {{"x-message-ttl", 0},
                            {"x-dead-letter-exchange", ""},
                            {"x-dead-letter-routing-key", "dead"}};
      ASSERT_TRUE(eventually(
          [&] { return static_cast<bool>(connection.admin().declare_queue(queue, expiring)); }));
      ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue(queue), "m"));
      ASSERT_TRUE(eventually([&] {
        const auto dead = connection.admin().queue_status("dead");
        return dead && dead->ready == sent;
      })) << cluster_->logs();
    }
  }
  EXPECT_FALSE(answers("n1", {secret("a"), {public_key_of(secret("b"))}}));
}

TEST_F(Encryption, RunningClientFollowsARouterKeyRotation) {
  configure("router_key_file: '${KEY:-a}'", 2);
  cluster_->start_all();
  client::ConnectionOptions options = cluster_->connection_options();
  options.router_key_file = path("a.pub");
  client::Connection connection = client::Connection::open(options).value();
  const auto works = [&] { return static_cast<bool>(connection.admin().declare_queue("q")); };

  std::ofstream(options.router_key_file, std::ios::app) << file_contents(path("b.pub"));
  for (const char* id : {"r1", "r2"}) {
    cluster_->kill(id);
    cluster_->start(id, {"KEY=b"});
    ASSERT_TRUE(eventually(works)) << cluster_->logs();
    // With r1 rotated and r2 not, alternating both routers and keys would never find a match.
    EXPECT_TRUE(client::Connection::open(options));
  }

  // The last keys that were read stay in use while the file is missing.
  std::filesystem::remove(options.router_key_file);
  cluster_->kill("r1");
  cluster_->kill("r2");
  cluster_->start("r1", {"KEY=b"});
  EXPECT_TRUE(eventually(works));
}

TEST_F(Encryption, ServersRefuseToStartUnprotected) {
  const auto expect_refusal = [&](const char* text) {
    for (const std::string& id : cluster_->all_ids()) cluster_->launch(id);
    for (const char* id : {"n1", "r1"}) {
      EXPECT_EQ(cluster_->process(id).wait(), 78);
      EXPECT_THAT(cluster_->process(id).stderr_text(), HasSubstr(text));
    }
    EXPECT_FALSE(std::filesystem::exists(cluster_->data_dir("n1")));
  };
  configure("cluster_key_file: missing.key, insecure: true");
  expect_refusal("missing.key");
  configure("");
  add_setting("n1", "listen: tcp://192.0.2.1:1");
  expect_refusal("set security.cluster_key_file and security.require_login");
  EXPECT_EQ(Process("segue", {"up", "-d", path("up"), "--endpoint", "192.0.2.1:1"}).wait(), 64);
}

}  // namespace
}  // namespace segue
