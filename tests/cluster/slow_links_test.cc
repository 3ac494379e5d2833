// Slow links and paused processes must delay messages, but never lose them.

#include <gtest/gtest.h>
#include <signal.h>

#include <chrono>
#include <fstream>
#include <functional>
#include <string>
#include <thread>

#include "tests/fakes/slow_relay.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

/// A cluster in which every timeout is shorter than kDelay.
class SlowLinks : public testing::Test {
 protected:
  static constexpr std::chrono::seconds kDelay{3};

  client::Connection connect_to(const std::string& router) {
    auto options = cluster_.connection_options();
    options.routers = {router};
    options.heartbeat = std::chrono::milliseconds(700);
    options.request_timeout = std::chrono::milliseconds(2000);
    return client::Connection::open(options).value();
  }
  static void declare(client::Connection& connection, const std::string& queue,
                      const client::Table& arguments) {
    client::QueueOptions options;
    options.arguments = arguments;
    ASSERT_TRUE(connection.admin().declare_queue(queue, options));
  }

  /// Sends a message that needs kDelay in each direction, with a request queued after it each time.
  void expect_round_trip(const std::string& router) {
    client::Connection setup = cluster_.connect();
    declare(setup, "q", {{"x-delivery-limit", 0}, {"x-consumer-timeout", 2000}});
    client::Connection connection = connect_to(router);
    const std::string body(SlowRelay::kBytesPerSecond * kDelay.count(), 'x');
    ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue("q"), body));
    ASSERT_TRUE(eventually([&] { return connection.congested(); }));
    auto consumer = connection.subscribe("q");
    ASSERT_TRUE(consumer) << consumer.error().to_string();
    ASSERT_TRUE(connection.publisher().wait_for_confirms(kLong));
    const auto status = connection.admin().queue_status("q");
    ASSERT_TRUE(status) << status.error().to_string();
    EXPECT_TRUE(status->available);
    const auto delivery = consumer->next(kLong);
    ASSERT_TRUE(delivery) << cluster_.logs();
    EXPECT_EQ(delivery->body(), body);
    EXPECT_TRUE(delivery->ack_confirmed().get());
    EXPECT_EQ(connection.reconnects(), 0u);
  }

  /// Whether a race decides if a consumer keeps its delivery or receives the message again.
  enum class Redelivery { kNever, kPossible };

  /// Expects that the queue still exists, and that it has the message of `held` until that is
  /// acked.
  void expect_kept(client::Connection& connection, client::Consumer& consumer,
                   const client::Delivery& held, Redelivery redelivery) {
    // Wait for a working link. An ack on a dying one fails, but the router then repeats it.
    ASSERT_TRUE(eventually([&] {
      const auto status = connection.admin().queue_status("q");
      return status && status->available && status->ready + status->unacked == 1;
    })) << cluster_.logs();
    if (const auto acked = held.ack_confirmed().get(); !acked) {
      ASSERT_EQ(redelivery, Redelivery::kPossible) << acked.error().to_string() << cluster_.logs();
      const auto again = consumer.next(kLong);
      ASSERT_TRUE(again) << again.error().to_string() << cluster_.logs();
      EXPECT_EQ(again->body(), "kept");
    }
    ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue("q"), "next"));
    const auto next = consumer.next(kLong);
    ASSERT_TRUE(next) << next.error().to_string() << cluster_.logs();
    EXPECT_EQ(next->body(), "next");
  }

  /// Pauses a process while a consumer holds a message from a queue with every kind of limit.
  void expect_nothing_lost_in_pause_of(const std::string& id, Redelivery redelivery) {
    cluster_.start_all();
    client::Connection connection = cluster_.connect();
    declare(connection, "q",
            {{"x-expires", 1400}, {"x-delivery-limit", 0}, {"x-consumer-timeout", 2800}});
    auto consumer = connection.subscribe("q");
    ASSERT_TRUE(consumer);
    ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue("q"), "kept"));
    const auto held = consumer->next(kLong);
    ASSERT_TRUE(held);
    cluster_.process(id).kill(SIGSTOP);
    std::this_thread::sleep_for(kDelay + std::chrono::milliseconds(300));
    cluster_.process(id).kill(SIGCONT);
    expect_kept(connection, *consumer, *held, redelivery);
  }

  /// Runs `interrupt`, which ends the session of a consumer that holds a message. The message would
  /// be lost if that counted as a failed delivery or as the consumer leaving.
  void expect_nothing_lost_in(Redelivery redelivery, const std::function<void()>& interrupt) {
    cluster_.start_all();
    client::Connection connection = connect_to(cluster_.endpoint("r1"));
    client::QueueOptions options;
    options.auto_delete = true;
    options.arguments = {{"x-delivery-limit", 0}};
    ASSERT_TRUE(connection.admin().declare_queue("q", options));
    auto consumer = connection.subscribe("q");
    ASSERT_TRUE(consumer);
    ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue("q"), "kept"));
    const auto held = consumer->next(kLong);
    ASSERT_TRUE(held);
    interrupt();
    expect_kept(connection, *consumer, *held, redelivery);
  }

  TestCluster cluster_{
      {.nodes = 1,
       .shards = 1,
       .yaml = "timeouts: {link_heartbeat: 700ms, request: 2s, reconnect_max: 50ms}\n",
       .tcp = true}};
};

TEST_F(SlowLinks, AClientLinkCarriesAMessageThatOutlastsEveryTimeout) {
  cluster_.start_all();
  const SlowRelay relay(cluster_.endpoint("r1"));
  expect_round_trip(relay.endpoint());
}

TEST_F(SlowLinks, ANodeLinkCarriesAMessageThatOutlastsEveryTimeout) {
  const std::string node = cluster_.endpoint("n1");
  const SlowRelay relay(node);
  std::string config = file_contents(cluster_.config());
  config.insert(config.find(node), relay.endpoint() + "\n    listen: ");
  std::ofstream(cluster_.config()) << config;
  cluster_.start_all();
  const int connections = relay.connections();
  expect_round_trip(cluster_.endpoint("r1"));
  EXPECT_EQ(relay.connections(), connections) << cluster_.logs();
}

TEST_F(SlowLinks, AnIdleConsumeWaitsForAMessageThatIsStillArriving) {
  cluster_.start_all();
  const std::string body(2 * SlowRelay::kBytesPerSecond, 'x');
  client::Connection connection = cluster_.connect();
  ASSERT_TRUE(connection.admin().declare_queue("q"));
  ASSERT_TRUE(connection.publisher().publish(client::PreparedHeader::to_queue("q"), body));
  ASSERT_TRUE(connection.publisher().wait_for_confirms());
  const SlowRelay relay(cluster_.endpoint("r1"));
  Process consume("segue", {"consume", "q", "--no-ack", "--idle", "200ms", "--raw", "--router",
                            relay.endpoint()});
  EXPECT_EQ(consume.wait(), 0) << consume.stderr_text();
  EXPECT_EQ(consume.stdout_text().size(), body.size());
}

TEST_F(SlowLinks, APausedNodeDeletesNothing) {
  expect_nothing_lost_in_pause_of("n1", Redelivery::kNever);
}

TEST_F(SlowLinks, APausedRouterCausesNoDeletion) {
  expect_nothing_lost_in_pause_of("r1", Redelivery::kPossible);
}

TEST_F(SlowLinks, APauseOfTheWholeClusterDeletesNothing) {
  expect_nothing_lost_in(Redelivery::kPossible, [&] {
    for (const char* id : {"r1", "n1"}) cluster_.process(id).kill(SIGSTOP);
    std::this_thread::sleep_for(kDelay);
    for (const char* id : {"n1", "r1"}) cluster_.process(id).kill(SIGCONT);
  });
}

TEST_F(SlowLinks, ARouterRestartDeletesNothing) {
  expect_nothing_lost_in(Redelivery::kNever, [&] {
    EXPECT_EQ(cluster_.process("r1").terminate(), 0);
    cluster_.start("r1");
  });
}

TEST_F(SlowLinks, AutomaticDeletionsAreLogged) {
  cluster_.start_all();
  client::Connection connection = cluster_.connect();
  declare(connection, "unused", {{"x-expires", 1}});
  EXPECT_TRUE(cluster_.process("n1").wait_for_stderr("queue_auto_deleted queue=unused"));
  client::QueueOptions exclusive;
  exclusive.exclusive = true;
  ASSERT_TRUE(connection.admin().declare_queue("mine", exclusive));
  client::ExchangeOptions temporary;
  temporary.auto_delete = true;
  ASSERT_TRUE(connection.admin().declare_exchange("fan", temporary));
  ASSERT_TRUE(connection.admin().bind({.exchange = "fan", .queue = "mine", .routing_key = ""}));
  ASSERT_TRUE(connection.close());
  EXPECT_TRUE(cluster_.process("r1").wait_for_stderr("queue_auto_deleted queue=mine"));
  EXPECT_TRUE(cluster_.process("n1").wait_for_stderr("exchange_auto_deleted exchange=fan"));
}

TEST_F(SlowLinks, AnUnreadLogDoesNotStallAServer) {
  cluster_.start("n1");
  Process router("/bin/sh", {"-c", R"(exec "$0" --config "$1" --id r1 2>&1)",
                             std::string(SEGUE_BIN_DIR) + "/segue-router", cluster_.config()});
  ASSERT_TRUE(cluster_.wait_ready({"r1"})) << cluster_.logs();
  client::Connection connection = cluster_.connect();
  client::QueueOptions exclusive;
  exclusive.exclusive = true;
  // The lines that log the deletion of these queues exceed the 64 KiB of a pipe.
  constexpr int kQueues = 250;
  for (int i = 0; i < kQueues; ++i) {
    ASSERT_TRUE(
        connection.admin().declare_queue(std::string(240, 'q') + std::to_string(i), exclusive));
  }
  ASSERT_TRUE(connection.close());
  client::Connection other = cluster_.connect();
  declare(other, "q", {});
  for (int i = 0; i < kQueues; ++i) ASSERT_TRUE(router.wait_for_stdout("queue_auto_deleted"));
}

}  // namespace
}  // namespace segue
