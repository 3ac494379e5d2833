// The deletion of a virtual host must resume after the catalog leader restarts.

#include <gtest/gtest.h>

#include <chrono>
#include <csignal>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "tests/fakes/admin_requests.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/preload.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

class VhostDeletion : public testing::Test {
 protected:
  static constexpr int kQueues = 10'000;
  static constexpr std::chrono::seconds kLong{120};

  void SetUp() override {
    start_leader();
    cluster_.start("n2");
    cluster_.start("r1");
  }
  void start_leader() {
    cluster_.start("n1", preload(SEGUE_FAILING_SYNC, "SEGUE_TEST_WRITE_KILLS=" + control_file_));
  }
  client::Connection open(const std::string& vhost) const {
    client::ConnectionOptions options = cluster_.connection_options("in " + vhost);
    options.vhost = vhost;
    return client::Connection::open(options).value();
  }
  static void declare(client::Connection& connection, int count) {
    std::vector<std::future<client::Result<client::DeclaredQueue>>> open;
    for (int i = 0; i < count; ++i) {
      open.push_back(connection.admin().declare_queue_async("q" + std::to_string(i)));
      if (open.size() < 500 && i + 1 < count) continue;
      for (auto& one : open) ASSERT_TRUE(one.get());
      open.clear();
    }
  }
  static void publish(client::Connection& connection, int queues) {
    for (int i = 0; i < queues; ++i) {
      const std::string queue = "q" + std::to_string(i);
      ASSERT_TRUE(connection.publisher().publish(client::Message::to_queue(queue, "body")));
    }
    ASSERT_TRUE(connection.publisher().wait_for_confirms());
  }
  /// Returns the named virtual host, or nullopt if it is absent or the request failed. Sets
  /// `*answered` if the request succeeded.
  static std::optional<v1::VhostDescription> find(client::Connection& connection,
                                                  const std::string& name, bool* answered) {
    const auto all = call_text(connection.admin(), "list_vhosts {}");
    *answered = static_cast<bool>(all);
    if (!all) return std::nullopt;
    for (const v1::VhostDescription& vhost : all->list_vhosts_ok().vhosts()) {
      if (vhost.definition().name() == name) return vhost;
    }
    return std::nullopt;
  }
  /// Kills the leader as soon as its WAL holds the beginning of the deletion of "shop". Also stops
  /// the router, which would otherwise retry.
  void kill_during_deletion() {
    client::Connection requester = cluster_.connect("asker");
    TempDir staging;
    std::filesystem::rename(staging.write("text", "shop"), control_file_);
    v1::Request request;
    request.mutable_vhost_delete()->set_name("shop");
    const auto deletion = call_async(requester.admin(), request);
    EXPECT_EQ(cluster_.process("n1").wait(kLong), 128 + SIGKILL) << cluster_.logs();
    cluster_.kill("r1");
    std::filesystem::remove(control_file_);
  }

  TestCluster cluster_{{.routers = 1, .nodes = 2, .shards = 8, .log_level = "info"}};
  const std::string control_file_ = cluster_.directory() + "/write-kills";
};

TEST_F(VhostDeletion, ResumesAfterTheLeaderIsKilled) {
  client::Connection admin = cluster_.connect();
  ASSERT_TRUE(declare_vhost(admin.admin(), "beside"));
  client::Connection unrelated = open("beside");
  declare(unrelated, 50);
  publish(unrelated, 50);
  bool interrupted = false;
  for (int attempt = 0; attempt < 5 && !interrupted; ++attempt) {
    ASSERT_TRUE(declare_vhost(admin.admin(), "shop"));
    {
      client::Connection shop = open("shop");
      declare(shop, kQueues);
      publish(shop, 50);
    }
    kill_during_deletion();
    start_leader();
    cluster_.start("r1");
    bool answered = false;
    ASSERT_TRUE(eventually([&] { return !find(admin, "shop", &answered) && answered; }, kLong))
        << cluster_.logs();
    // A delayed WAL thread may write the entire deletion at once. The restarted leader then has
    // nothing to resume, and the loop makes another attempt.
    interrupted = cluster_.process("n1").stderr_text().find(
                      "event=vhost_deletion_resumed vhost=shop") != std::string::npos;
  }
  EXPECT_TRUE(interrupted) << "the deletion always finished before the kill";
  // A new virtual host with the same name is empty, and the unrelated one is intact.
  ASSERT_TRUE(declare_vhost(admin.admin(), "shop"));
  EXPECT_TRUE(open("shop").admin().list_all_queues().value().empty());
  const auto queues = unrelated.admin().list_all_queues();
  ASSERT_TRUE(queues) << queues.error().to_string();
  ASSERT_EQ(queues->size(), 50u);
  for (const client::QueueDescription& queue : *queues) EXPECT_EQ(queue.ready, 1u) << queue.name;
  // A follower node may briefly still report the bytes of the deleted virtual host.
  bool answered = false;
  std::optional<v1::VhostDescription> shop;
  ASSERT_TRUE(eventually([&] {
    shop = find(admin, "shop", &answered);
    return shop && shop->bytes() == 0;
  }));
  EXPECT_FALSE(shop->definition().closing());
  EXPECT_EQ(find(admin, "beside", &answered)->bytes(), 200u);
}

}  // namespace
}  // namespace segue
