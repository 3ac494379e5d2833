// Attacks the TCP ports of a real router and node below the level of Segue's protocol.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>

#include "common/base/status.h"
#include "tests/fakes/sanitized.h"
#include "tests/fakes/steady_traffic.h"
#include "tests/fakes/zmtp_client.h"

namespace segue {
namespace {

class ConnectionLimits : public testing::Test {
 protected:
  void SetUp() override { cluster_.start_all(); }

  /// Returns shell arguments that run `command` with a limit on open files.
  static std::vector<std::string> with_file_limit(int limit, const std::string& command) {
    return {"-c", fmt::format("ulimit -n {} && exec '{}'/{}", limit, SEGUE_BIN_DIR, command)};
  }
  std::string server_command(const std::string& id) const {
    return fmt::format("segue-{} --config {} --id {}", id == "r1" ? "router" : "node",
                       cluster_.config(), id);
  }
  /// Sends `mebibytes` of an unfinished message, and returns true if the server disconnects.
  static bool is_cut_off(ZmtpClient& client, std::size_t frame_bytes, int mebibytes) {
    std::string frames = ZmtpClient::frame(std::string(frame_bytes, 'x'), true);
    while (frames.size() < 1 << 20) frames += frames;
    for (int i = 0; i < mebibytes; ++i) {
      if (!client.send_bytes(frames)) break;
    }
    return client.wait_ended();
  }

  TestCluster cluster_{{.nodes = 1,
                        .shards = 4,
                        .yaml = "timeouts: {login: 2s, reconnect_max: 50ms}\n",
                        .tcp = true}};
};

TEST_F(ConnectionLimits, SessionEndsWithItsConnection) {
  ZmtpClient owner(cluster_.endpoint("r1"));
  ASSERT_TRUE(owner.greet("known") && owner.send_hello(600'000) && owner.next().has_hello_ok());
  v1::Request declare;
  declare.mutable_queue_declare()->set_name("private");
  declare.mutable_queue_declare()->set_exclusive(true);
  ASSERT_TRUE(owner.request(1, declare) && owner.next().reply().has_queue_declare_ok());
  client::Connection observer = cluster_.connect();
  ASSERT_EQ(observer.admin().list_queues({})->queues.size(), 1u);
  owner.disconnect();
  EXPECT_TRUE(eventually([&] { return observer.admin().list_queues({})->queues.empty(); }));

  // The attacker knows the routing id, the epoch and the next sequence number.
  ZmtpClient attacker(cluster_.endpoint("r1"));
  ASSERT_TRUE(attacker.greet("known"));
  v1::ClientFrame frame;
  *frame.mutable_request() = declare;
  ASSERT_TRUE(attacker.send_message({owner.numbered(frame).SerializeAsString()}));
  EXPECT_EQ(attacker.next_close(), static_cast<std::uint32_t>(Code::kStaleEpoch));
}

TEST_F(ConnectionLimits, AutomaticRoutingIdsAreNotPredictable) {
  for (const char* id : {"r1", "n1"}) {
    // Without a seed, ZeroMQ counts from 0x6b8b4567 and aborts when it reaches a claimed id.
    ZmtpClient claimant(cluster_.endpoint(id));
    ASSERT_TRUE(claimant.greet(std::string("\0\x6b\x8b\x45\x7b", 5)));
    for (int i = 0; i < 40; ++i) ASSERT_TRUE(ZmtpClient(cluster_.endpoint(id)).greet()) << id;
  }
}

TEST_F(ConnectionLimits, PeersWithoutALoginAreDisconnected) {
  SteadyTraffic traffic(cluster_);
  std::deque<ZmtpClient> idle;
  for (const char* id : {"r1", "n1"}) {
    idle.emplace_back(cluster_.endpoint(id));
    ASSERT_TRUE(idle.emplace_back(cluster_.endpoint(id)).greet());
    ZmtpClient endless(cluster_.endpoint(id));
    ASSERT_TRUE(endless.greet());
    EXPECT_TRUE(is_cut_off(endless, 1024, 1));
    EXPECT_TRUE(cluster_.process(id).wait_for_stderr("too much data before logging in"));
  }
  for (ZmtpClient& client : idle) EXPECT_TRUE(client.wait_ended());
  EXPECT_TRUE(traffic.makes_progress()) << traffic.failure();
  EXPECT_EQ(traffic.reconnects(), 0u);
}

TEST_F(ConnectionLimits, EndlessMessageAfterLoginIsCutOff) {
  ZmtpClient client(cluster_.endpoint("r1"));
  ASSERT_TRUE(client.open(600'000));
  EXPECT_TRUE(is_cut_off(client, 64 << 10, 64));
  if (kSanitized) return;  // sanitizer builds do not measure their memory

  // These frames are within the byte limit, but would need 1 GiB of memory.
  ZmtpClient empty_frames(cluster_.endpoint("r1"));
  ASSERT_TRUE(empty_frames.open(600'000));
  EXPECT_TRUE(is_cut_off(empty_frames, 0, 32));
  EXPECT_TRUE(cluster_.process("r1").wait_for_stderr("does not fit in memory_limit"));
}

TEST_F(ConnectionLimits, FloodBeyondTheFileLimitDoesNotInterruptTraffic) {
  if (kSanitized) GTEST_SKIP() << "the sanitizers need descriptors themselves";
  std::map<std::string, Process> servers;
  for (const char* id : {"n1", "r1"}) {
    cluster_.kill(id);
    servers.try_emplace(id, "/bin/sh", with_file_limit(200, server_command(id)));
  }
  ASSERT_TRUE(cluster_.wait_ready({"n1", "r1"}));
  SteadyTraffic traffic(cluster_);
  ASSERT_TRUE(traffic.makes_progress()) << traffic.failure();
  for (auto& [id, server] : servers) {
    std::deque<ZmtpClient> flood;
    for (int i = 0; i < 500; ++i) flood.emplace_back(cluster_.endpoint(id));
    EXPECT_TRUE(server.wait_for_stderr("the limit on open files allows only"))
        << server.stderr_text();
    EXPECT_TRUE(traffic.makes_progress()) << traffic.failure();
    EXPECT_TRUE(eventually([&] { return cluster_.run({"status"}).code == 0; }));
  }
  EXPECT_EQ(traffic.reconnects(), 0u);
}

TEST_F(ConnectionLimits, ProgramsReportAFileLimitThatIsTooLow) {
  if (kSanitized) GTEST_SKIP() << "the sanitizers need descriptors themselves";
  for (const std::string& command : {server_command("r1"), server_command("n1"),
                                     "segue status --router " + cluster_.endpoint("r1")}) {
    Process process("/bin/sh", with_file_limit(12, command));
    EXPECT_THAT(process.wait().value_or(0), testing::AnyOf(1, 78)) << command;
    EXPECT_THAT(process.stderr_text(), testing::HasSubstr("too many open files")) << command;
  }
}

}  // namespace
}  // namespace segue
