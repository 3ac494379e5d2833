// Once one router confirms a catalog change, the change must be visible through the other router.

#include <gtest/gtest.h>

#include <atomic>
#include <optional>
#include <string>
#include <thread>

#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

class TwoRouters : public ::testing::Test {
 protected:
  static constexpr int kTimes = 30;

  // A catalog change waits only for connected routers. Long timeouts keep both routers connected on
  // a loaded machine.
  TwoRouters()
      : cluster_({.routers = 2,
                  .nodes = 2,
                  .shards = 4,
                  .yaml = "timeouts: {link_heartbeat: 30s, request: 100s}\n"}) {}

  void SetUp() override {
    cluster_.start_all();
    one_.emplace(connect("r1"));
    other_.emplace(connect("r2"));
    load_ = std::thread([this] {
      Connection loading = connect("r2");
      const PreparedHeader nowhere(Message::to_exchange("amq.fanout", "", "").header);
      while (!stops_ && loading.publisher().publish(nowhere, "")) {
      }
    });
  }
  void TearDown() override {
    stops_ = true;
    if (load_.joinable()) load_.join();
  }

  Connection connect(const std::string& router) {
    ConnectionOptions options = cluster_.connection_options();
    options.routers = {cluster_.endpoint(router)};
    return Connection::open(options).value();
  }
  /// Publishes through the second router. Returns true if the message reached a queue.
  bool is_routed(Message message) {
    message.header.may_be_unroutable = true;
    const auto settled = other_->publisher().publish_confirmed(message).get();
    EXPECT_TRUE(settled) << settled.error().to_string();
    return settled && !settled->unroutable;
  }
  std::uint64_t ready(const std::string& queue) {
    const auto status = other_->admin().queue_status(queue);
    EXPECT_TRUE(status) << status.error().to_string();
    return status ? status->ready : 0;
  }

  TestCluster cluster_;
  std::optional<Connection> one_;
  std::optional<Connection> other_;
  // Keeps the second router busy so that it is slow to apply catalog changes.
  std::thread load_;
  std::atomic<bool> stops_{false};
};

TEST_F(TwoRouters, QueueChangesAreVisibleImmediately) {
  for (int i = 0; i < kTimes; ++i) {
    const std::string queue = "q" + std::to_string(i);
    ASSERT_TRUE(one_->admin().declare_queue(queue));
    ASSERT_TRUE(is_routed(Message::to_queue(queue, "x"))) << i;
    ASSERT_TRUE(one_->admin().delete_queue(queue));
    ASSERT_FALSE(is_routed(Message::to_queue(queue, "x"))) << i;
    ASSERT_TRUE(one_->admin().declare_queue(queue));
    const auto consumer = other_->subscribe(queue);
    ASSERT_TRUE(consumer) << i << ": " << consumer.error().to_string();
  }
}

TEST_F(TwoRouters, BindingChangesAreVisibleImmediately) {
  ExchangeOptions fanout;
  fanout.type = "fanout";
  ASSERT_TRUE(one_->admin().declare_exchange("e", fanout));
  for (const char* queue : {"always", "sometimes"}) {
    ASSERT_TRUE(one_->admin().declare_queue(queue));
  }
  ASSERT_TRUE(one_->admin().bind({"e", "always", ""}));
  for (std::uint64_t i = 1; i <= kTimes; ++i) {
    ASSERT_TRUE(one_->admin().bind({"e", "sometimes", ""}));
    ASSERT_TRUE(is_routed(Message::to_exchange("e", "", "x")));
    ASSERT_EQ(ready("sometimes"), i);
    ASSERT_TRUE(one_->admin().unbind({"e", "sometimes", ""}));
    ASSERT_TRUE(is_routed(Message::to_exchange("e", "", "x")));
    ASSERT_EQ(ready("sometimes"), i);
    ASSERT_EQ(ready("always"), 2 * i);
  }
}

}  // namespace
}  // namespace segue::client
