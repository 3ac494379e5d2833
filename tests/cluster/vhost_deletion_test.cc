// A virtual host whose deletion outlives the node that began it.

#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"
#include "tests/fakes/eventually.h"

namespace segue {
namespace {

class VhostDeletion : public testing::Test {
 protected:
  static constexpr int kQueues = 10'000;
  static constexpr std::chrono::seconds kLong{120};

  void SetUp() override {
    cluster_.start_all();
    ASSERT_TRUE(cluster_.wait_ready()) << cluster_.logs();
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
  /// As the list has it; nothing while nobody answers, and when it is not in the list.
  static std::optional<client::VhostDescription> find(client::Connection& connection,
                                                      const std::string& name, bool* answered) {
    const auto all = connection.admin().list_all_vhosts();
    *answered = static_cast<bool>(all);
    if (!all) return std::nullopt;
    for (const client::VhostDescription& vhost : *all) {
      if (vhost.name == name) return vhost;
    }
    return std::nullopt;
  }
  /// Kills the leader while it deletes "shop". Who asked for it, and the router, are gone then,
  /// too: they would ask again. False if it was too fast.
  bool kill_while_it_deletes(client::Connection& admin) {
    client::Connection asker = cluster_.connect("asker");
    auto answer = asker.admin().delete_vhost_async("shop");
    std::optional<client::VhostDescription> shop;
    const auto deletion_started = [&] {
    bool answered = false;
    shop = find(admin, "shop", &answered);
    return answered && (!shop || shop->closing);
    };
    EXPECT_TRUE(eventually(deletion_started, kLong)) << cluster_.logs();
    if (!shop || !shop->closing) return false;
    cluster_.kill("n1");
    cluster_.kill("r1");
    return answer.wait_for(std::chrono::seconds(0)) != std::future_status::ready;
  }

  TestCluster cluster_{{.routers = 1, .nodes = 2, .shards = 8, .log_level = "info"}};
};

TEST_F(VhostDeletion, GoesOnWhenTheLeaderIsKilledInTheMiddle) {
  client::Connection admin = cluster_.connect();
  ASSERT_TRUE(admin.admin().declare_vhost("beside"));
  client::Connection beside = open("beside");
  declare(beside, 50);
  publish(beside, 50);
  bool in_the_middle = false;
  for (int attempt = 0; attempt < 5 && !in_the_middle; ++attempt) {
    ASSERT_TRUE(admin.admin().declare_vhost("shop"));
    {
      client::Connection shop = open("shop");
      declare(shop, kQueues);
      publish(shop, 50);
    }
    in_the_middle = kill_while_it_deletes(admin);
    if (cluster_.process("n1").running()) continue;
    cluster_.start("n1");
    cluster_.start("r1");
    ASSERT_TRUE(cluster_.wait_ready()) << cluster_.logs();
    bool answered = false;
    ASSERT_TRUE(eventually([&] { return !find(admin, "shop", &answered) && answered; }, kLong)) << cluster_.logs();
    in_the_middle =
        in_the_middle && cluster_.process("n1").stderr_text().find(
                             "event=vhost_deletion_resumed vhost=shop") != std::string::npos;
  }
  EXPECT_TRUE(in_the_middle) << "never killed in time";
  // A new one of the name has nothing of it, and the other one lacks nothing.
  ASSERT_TRUE(admin.admin().declare_vhost("shop"));
  EXPECT_TRUE(open("shop").admin().list_all_queues().value().empty());
  const auto queues = beside.admin().list_all_queues();
  ASSERT_TRUE(queues) << queues.error().to_string();
  ASSERT_EQ(queues->size(), 50u);
  for (const client::QueueDescription& queue : *queues) EXPECT_EQ(queue.ready, 1u) << queue.name;
  // The other node may be a moment behind the catalog.
  bool answered = false;
  std::optional<client::VhostDescription> shop;
  ASSERT_TRUE(eventually([&] {
  shop = find(admin, "shop", &answered);
  return shop && shop->bytes == 0;
  }));
  EXPECT_FALSE(shop->closing);
  EXPECT_EQ(find(admin, "beside", &answered)->bytes, 200u);
}

}  // namespace
}  // namespace segue
