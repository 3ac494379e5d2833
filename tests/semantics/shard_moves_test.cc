// What clients can rely on while the shards of their queues move.

#include <atomic>
#include <functional>
#include <thread>

#include "common/monitoring/cluster_health.h"
#include "tests/semantics/semantics_fixture.h"

namespace segue::client {
namespace {

/// The parameter selects durable or transient queues.
class MovingShards : public Semantics, public ::testing::WithParamInterface<bool> {
 protected:
  void declare(const std::string& name, const Table& arguments = {}) {
    queue(name, arguments, GetParam());
  }
  void send(const std::string& name, const std::string& body,
            const std::function<void(Properties&)>& edit = {}) {
    Message message = Message::to_queue(name, body);
    if (edit) edit(message.header.properties);
    const PublishOutcome outcome = publish(std::move(message));
    ASSERT_TRUE(outcome.confirmed) << outcome.text;
  }
  /// Moves every shard to the other node.
  void swap_shards() {
    const v1::ClusterStatusOk before = cluster_status(admin()).value();
    v1::ClusterChange change;
    for (const auto& shard : before.shards()) {
      client::add_move(change, shard.shard(), shard.node() == "n1" ? "n2" : "n1");
    }
    Result<v1::ClusterChangeOk> started = v1::ClusterChangeOk();
    ASSERT_TRUE(eventually([&] {
      return static_cast<bool>(started = change_cluster(admin(), change));
    })) << started.error().to_string();
    ASSERT_TRUE(eventually([&] {
      const v1::ClusterStatusOk now = cluster_status(admin()).value();
      for (const auto& shard : now.shards()) {
        if (is_moving(shard) || shard.node() == before.shards()[shard.shard()].node()) return false;
      }
      return true;
    })) << cluster().logs();
  }
  Consumer subscribe(const std::string& name, const ConsumerOptions& options = {}) {
    return connection().subscribe(name, options).value();
  }
  static Delivery expect_next(Consumer& consumer, const std::string& body) {
    const Delivery delivery = consumer.next(kLong).value();
    EXPECT_EQ(delivery.body(), body);
    EXPECT_FALSE(delivery.redelivered()) << body;
    return delivery;
  }
};

INSTANTIATE_TEST_SUITE_P(Durable, MovingShards, ::testing::Bool());

TEST_P(MovingShards, MessagesKeepTheirPriorityIdDelayAndDeliveryCount) {
  declare("priorities", {{"x-max-priority", 5}});
  send("priorities", "low");
  send("priorities", "high", [](Properties& set) { set.priority = 5; });
  const auto same_id = [](Properties& set) { set.headers["x-deduplication-id"] = "id"; };
  declare("unique", {{"x-deduplication-window", 600'000}});
  send("unique", "original", same_id);
  declare("delays");
  send("delays", "late", [](Properties& set) { set.delay = std::chrono::hours(1); });
  declare("counts");
  send("counts", "failing");
  next_of("counts").requeue();
  wait_for_ready("counts", 1);
  send("delays", "soon", [](Properties& set) { set.delay = std::chrono::seconds(1); });

  ASSERT_NO_FATAL_FAILURE(swap_shards());

  EXPECT_EQ(take("priorities"), (Bodies{"high", "low"}));
  send("unique", "repeat", same_id);
  EXPECT_EQ(take("unique"), Bodies{"original"});
  EXPECT_EQ(next_of("counts").delivery_count(), 1u);
  EXPECT_EQ(next_of("delays").body(), "soon");
  EXPECT_EQ(admin().queue_status("delays")->delayed, 1u);
}

TEST_P(MovingShards, TtlsAndPendingDeadLettersContinue) {
  declare("dead", {{"x-max-length", 1}, {"x-overflow", "reject-publish"}});
  declare("q", kToDead);
  for (const char* body : {"1", "2", "3"}) {
    send("q", body);
    next_of("q").reject();
  }
  wait_for("q", [](const v1::QueueDescription& status) {
    return status.unacked() == 0 && status.dead_lettering() == 2;
  });
  send("q", "lasting", [](Properties& set) { set.expiration = std::chrono::hours(1); });
  send("q", "expiring", [](Properties& set) { set.expiration = std::chrono::seconds(1); });

  ASSERT_NO_FATAL_FAILURE(swap_shards());

  for (const char* body : {"1", "2", "3", "expiring"}) EXPECT_EQ(next_of("dead").body(), body);
  EXPECT_EQ(take("q"), Bodies{"lasting"});
}

TEST_P(MovingShards, DeliveriesStayWithTheirConsumerOrGet) {
  declare("q");
  for (const char* body : {"got", "acked", "requeued", "last"}) send("q", body);
  const Delivery got = next_of("q");
  Consumer consumer = subscribe("q", {.prefetch = 2});
  const Delivery acked = expect_next(consumer, "acked");
  const Delivery requeued = expect_next(consumer, "requeued");

  ASSERT_NO_FATAL_FAILURE(swap_shards());
  ASSERT_NO_FATAL_FAILURE(swap_shards());

  EXPECT_EQ(admin().queue_status("q")->unacked, 3u);
  EXPECT_EQ(admin().queue_status("q")->ready, 1u);
  EXPECT_TRUE(got.ack_confirmed().get());
  EXPECT_TRUE(acked.ack_confirmed().get());
  expect_next(consumer, "last");
  requeued.requeue();
  const Delivery again = consumer.next(kLong).value();
  EXPECT_EQ(again.body(), "requeued");
  EXPECT_EQ(again.delivery_count(), 1u);
}

TEST_P(MovingShards, GroupsAndSoleConsumersKeepTheirHolder) {
  const auto send_grouped = [&](const std::string& body) {
    send("groups", body, [&](Properties& set) { set.group_id = body.substr(0, 1); });
  };
  declare("groups", {{"x-message-groups", true}});
  Consumer owner = subscribe("groups", {.prefetch = 1});
  send_grouped("a1");
  const Delivery first = expect_next(owner, "a1");
  Consumer other = subscribe("groups", {.prefetch = 1});
  send_grouped("a2");
  declare("exclusive");
  Consumer exclusive = subscribe("exclusive", {.exclusive = true});
  declare("single", {{"x-single-active-consumer", true}});
  Consumer active = subscribe("single");
  Consumer standby = subscribe("single");

  ASSERT_NO_FATAL_FAILURE(swap_shards());

  send_grouped("b1");
  expect_next(other, "b1");
  first.ack();
  expect_next(owner, "a2");
  EXPECT_FALSE(connection().subscribe("exclusive"));
  send("exclusive", "mine");
  expect_next(exclusive, "mine");
  for (const char* body : {"1", "2"}) {
    send("single", body);
    EXPECT_TRUE(expect_next(active, body).ack_confirmed().get());
  }
  active.close();
  send("single", "3");
  EXPECT_EQ(standby.next(kLong).value().body(), "3");
}

TEST_P(MovingShards, TrafficContinuesInOrderWithoutErrorsOrRepeats) {
  const Bodies names{"acked", "no_ack", "gets"};
  for (const std::string& name : names) declare(name);
  Consumer acking = subscribe("acked", {.prefetch = 5});
  Consumer no_ack = subscribe("no_ack", {.no_ack = true});
  std::atomic<bool> done = false;
  const std::jthread mover([&] {
    for (int i = 0; i < 4 && !HasFailure(); ++i) swap_shards();
    done = true;
  });
  constexpr int kRound = 20;
  for (int first = 0; !done && !HasFailure(); first += kRound) {
    for (int i = first; i < first + kRound; ++i) {
      for (const std::string& name : names) {
        ASSERT_TRUE(connection().publisher().publish(Message::to_queue(name, std::to_string(i))));
      }
    }
    for (int i = first; i < first + kRound; ++i) {
      expect_next(acking, std::to_string(i)).ack();
      expect_next(no_ack, std::to_string(i));
      const Delivery got = next_of("gets");
      EXPECT_EQ(got.body(), std::to_string(i));
      got.ack();
    }
  }
  EXPECT_TRUE(connection().publisher().wait_for_confirms(kLong));
  for (const std::string& name : names) {
    wait_for(name, [](const v1::QueueDescription& status) {
      return status.ready() + status.unacked() == 0;
    });
  }
}

}  // namespace
}  // namespace segue::client
