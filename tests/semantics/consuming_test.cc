// Rules 17 to 23 of docs/reference/semantics/: consuming.

#include <optional>

#include "tests/fakes/eventually.h"
#include "tests/semantics/semantics_fixture.h"

namespace segue::client {
namespace {

class Consuming : public Semantics {
 protected:
  static ConsumerOptions with_prefetch(std::uint32_t count) {
    ConsumerOptions options;
    options.prefetch = count;
    return options;
  }
  Consumer subscribe(const std::string& name, const ConsumerOptions& options = {}) {
    auto consumer = connection().subscribe(name, options);
    EXPECT_TRUE(consumer) << consumer.error().to_string();
    return *std::move(consumer);
  }
  void fill(const std::string& name, int count) {
    for (int i = 0; i < count; ++i) {
      ASSERT_TRUE(connection().publisher().publish(Message::to_queue(name, std::to_string(i))));
    }
    ASSERT_TRUE(connection().publisher().wait_for_confirms(kLong));
  }
  static Delivery next(Consumer& consumer) {
    auto delivery = consumer.next(kLong);
    EXPECT_TRUE(delivery) << delivery.error().to_string();
    return *delivery;
  }
  /// Returns true if the consumer has no buffered delivery.
  static bool has_nothing(Consumer& consumer) {
    const auto delivery = consumer.next(std::chrono::milliseconds(0));
    return !delivery && delivery.error().code == ErrorCode::kTimeout;
  }
};

TEST_F(Consuming, Line17TagsRiseByOneAndAreSettledOnce) {
  queue("q");
  fill("q", 3);
  Consumer consumer = subscribe("q");
  std::vector<Delivery> deliveries;
  for (std::uint64_t i = 1; i <= 3; ++i) {
    deliveries.push_back(next(consumer));
    EXPECT_EQ(deliveries.back().tag(), i);
  }
  EXPECT_TRUE(deliveries[1].ack_confirmed().get());
  const Status again = deliveries[1].ack_confirmed().get();
  ASSERT_FALSE(again);
  EXPECT_EQ(again.error().code, ErrorCode::kPreconditionFailed);
  EXPECT_TRUE(deliveries[0].ack_confirmed().get());  // the session is still usable
}

TEST_F(Consuming, Line18DeliversRoundRobinToConsumersWithCredit) {
  queue("q");
  Consumer a = subscribe("q", with_prefetch(4));
  Consumer b = subscribe("q", with_prefetch(4));
  fill("q", 20);
  std::vector<Delivery> of_a;
  std::vector<Delivery> of_b;
  for (int i = 0; i < 4; ++i) {
    of_a.push_back(next(a));
    of_b.push_back(next(b));
  }
  EXPECT_EQ(admin().queue_status("q")->unacked, 8u);
  EXPECT_TRUE(has_nothing(a));
  EXPECT_TRUE(has_nothing(b));
  // Only b acks, so it receives all remaining messages.
  for (const Delivery& delivery : of_b) delivery.ack();
  for (int i = 0; i < 12; ++i) next(b).ack();
  EXPECT_TRUE(has_nothing(a));
}

TEST_F(Consuming, Line18PrefetchCountsBytesToo) {
  queue("q");
  for (int i = 0; i < 10; ++i) publish_routed("", "q", std::string(1000, 'x'));
  ConsumerOptions options;
  options.prefetch = 0;
  options.prefetch_bytes = 2500;
  Consumer consumer = subscribe("q", options);
  const Delivery first = next(consumer);
  next(consumer);
  EXPECT_EQ(admin().queue_status("q")->unacked, 2u);
  EXPECT_TRUE(has_nothing(consumer));
  ASSERT_TRUE(first.ack_confirmed().get());
  next(consumer);
  // A no-ack consumer ignores its prefetch limit.
  ConsumerOptions unlimited;
  unlimited.prefetch = 1;
  unlimited.no_ack = true;
  Consumer other = subscribe("q", unlimited);
  for (int i = 0; i < 7; ++i) next(other);
  EXPECT_EQ(admin().queue_status("q")->ready, 0u);
}

TEST_F(Consuming, Line18HigherPriorityIsServedFirstWhileItHasCredit) {
  queue("q");
  ConsumerOptions low = with_prefetch(0);
  ConsumerOptions high = with_prefetch(5);
  high.priority = 3;
  Consumer slow = subscribe("q", low);
  Consumer fast = subscribe("q", high);
  fill("q", 12);
  for (int i = 0; i < 5; ++i) EXPECT_EQ(next(fast).body(), std::to_string(i));
  for (int i = 5; i < 12; ++i) EXPECT_EQ(next(slow).body(), std::to_string(i));
}

TEST_F(Consuming, Line19ExclusiveConsumerExcludesAllOthers) {
  queue("q");
  ConsumerOptions exclusive;
  exclusive.exclusive = true;
  {
    Consumer only = subscribe("q", exclusive);
    const auto second = connection().subscribe("q");
    ASSERT_FALSE(second);
    EXPECT_EQ(second.error().code, ErrorCode::kAccessRefused);
    Connection other = cluster().connect("other");
    EXPECT_EQ(other.subscribe("q", exclusive).error().code, ErrorCode::kAccessRefused);
    fill("q", 1);
    next(only).ack();
  }
  Consumer ordinary = subscribe("q");
  const auto late = connection().subscribe("q", exclusive);
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().code, ErrorCode::kAccessRefused);
  EXPECT_NE(late.error().text.find("exclusive"), std::string::npos) << late.error().text;
}

TEST_F(Consuming, Line19SingleActiveConsumerFailsOverToTheNext) {
  QueueOptions options;
  options.arguments = {{"x-single-active-consumer", true}};
  ASSERT_TRUE(admin().declare_queue("q", options));
  auto first = std::make_unique<Connection>(cluster().connect("first"));
  std::optional<Consumer> active = *first->subscribe("q", with_prefetch(3));
  Consumer second = subscribe("q");
  Consumer third = subscribe("q");
  fill("q", 10);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(next(*active).body(), std::to_string(i));
  // The standby consumers get nothing even though the active one has no credit.
  EXPECT_EQ(admin().queue_status("q")->unacked, 3u);
  EXPECT_TRUE(has_nothing(second));
  EXPECT_TRUE(has_nothing(third));
  // Closing the session requeues its messages, and the second consumer receives all ten in order.
  active.reset();
  ASSERT_TRUE(first->close());
  first.reset();
  for (int i = 0; i < 10; ++i) {
    const Delivery delivery = next(second);
    EXPECT_EQ(delivery.body(), std::to_string(i));
    delivery.ack();
  }
  second.close();
  fill("q", 2);
  next(third).ack();
}

TEST_F(Consuming, Line19ATakeOverByClosingTheConsumerKeepsTheOrder) {
  queue("q", {{"x-single-active-consumer", true}});
  fill("q", 30);
  Consumer active = subscribe("q", with_prefetch(10));
  Consumer second = subscribe("q", with_prefetch(10));
  for (int i = 0; i < 4; ++i) next(active).ack();
  const Delivery held = next(active);
  EXPECT_EQ(held.body(), "4");
  active.close();  // requeues the prefetched messages, but "4" stays unacked
  EXPECT_EQ(admin().queue_status("q")->consumers, 1u);
  EXPECT_TRUE(has_nothing(second));
  held.ack();
  for (int i = 5; i < 30; ++i) {
    const Delivery delivery = next(second);
    EXPECT_EQ(delivery.body(), std::to_string(i));
    delivery.ack();
  }
}

TEST_F(Consuming, Line19ActiveConsumerStaysActiveAcrossNodeRestarts) {
  queue("q", {{"x-single-active-consumer", true}});
  std::vector<Consumer> consumers;
  for (int i = 0; i < 8; ++i) consumers.push_back(subscribe("q"));
  for (int round = 0; round < 3; ++round) {
    fill("q", 1);
    EXPECT_TRUE(next(consumers[0]).ack_confirmed().get());
    crash_nodes();
  }
}

TEST_F(Consuming, Line20RequeuedMessagesKeepTheirPosition) {
  queue("q");
  fill("q", 6);
  {
    Consumer consumer = subscribe("q", with_prefetch(3));
    const Delivery first = next(consumer);
    const Delivery second = next(consumer);
    const Delivery third = next(consumer);
    EXPECT_FALSE(first.redelivered());
    EXPECT_EQ(first.delivery_count(), 0u);
    // Requeue first, because the credit from an earlier ack could be used for "3" at once.
    first.requeue();
    second.ack();
    third.reject();
    // The requeued message "0" keeps its position, so it is delivered before "3".
    const Delivery again = next(consumer);
    EXPECT_EQ(again.body(), "0");
    EXPECT_TRUE(again.redelivered());
    EXPECT_EQ(again.delivery_count(), 1u);
    EXPECT_EQ(next(consumer).body(), "3");
    ASSERT_TRUE(again.ack_confirmed().get());
  }
  EXPECT_EQ(take("q"), (Bodies{"4", "5"}));  // message 3 is still unacked
}

TEST_F(Consuming, Line20ReleaseDoesNotIncrementTheDeliveryCount) {
  queue("q");
  fill("q", 2);
  Consumer consumer = subscribe("q", with_prefetch(1));
  next(consumer).release();
  const Delivery again = next(consumer);
  EXPECT_EQ(again.body(), "0");
  EXPECT_TRUE(again.redelivered());
  EXPECT_EQ(again.delivery_count(), 0u);
  again.requeue();
  const Delivery third = next(consumer);
  EXPECT_EQ(third.body(), "0");
  EXPECT_EQ(third.delivery_count(), 1u);
}

TEST_F(Consuming, Line20ClosingASessionRequeuesItsMessages) {
  queue("q");
  fill("q", 4);
  {
    Connection other = cluster().connect("other");
    auto consumer = other.subscribe("q", with_prefetch(2));
    ASSERT_TRUE(consumer);
    EXPECT_EQ(next(*consumer).body(), "0");
    EXPECT_EQ(next(*consumer).body(), "1");
    consumer->close();  // messages returned by next() stay unacked
    EXPECT_EQ(admin().queue_status("q")->unacked, 2u);
    ASSERT_TRUE(other.close());
  }
  // close() does not wait for the router, so a request on another connection could overtake it.
  ASSERT_TRUE(eventually([&] { return admin().queue_status("q")->unacked == 0; }));
  Consumer consumer = subscribe("q");
  for (int i = 0; i < 4; ++i) {
    const Delivery delivery = next(consumer);
    EXPECT_EQ(delivery.body(), std::to_string(i));
    EXPECT_EQ(delivery.redelivered(), i < 2);
    EXPECT_EQ(delivery.delivery_count(), i == 0 ? 1u : 0u);  // the close was orderly
    delivery.ack();
  }
}

TEST_F(Consuming, Line20DeliveryCountsSurviveANodeRestart) {
  queue("q");
  fill("q", 1);
  {
    Consumer consumer = subscribe("q", with_prefetch(1));
    for (int i = 0; i < 3; ++i) next(consumer).requeue();
    const Delivery delivery = next(consumer);
    EXPECT_EQ(delivery.delivery_count(), 3u);
    delivery.requeue();
    const Delivery last = next(consumer);
    EXPECT_EQ(last.delivery_count(), 4u);
    consumer.close();
    last.requeue();  // an unsettled delivery would stay with this session through the restart
  }
  wait_for_ready("q", 1);
  // Wait for a publish confirm, which implies that the earlier requeues are on disk too.
  publish_routed("", "q", "last");
  for (const std::string& id : cluster().node_ids()) cluster().kill(id);
  for (const std::string& id : cluster().node_ids()) cluster().start(id);
  Consumer consumer = subscribe("q");
  const Delivery delivery = next(consumer);
  EXPECT_TRUE(delivery.redelivered());
  EXPECT_EQ(delivery.delivery_count(), 5u);
  delivery.ack();
}

TEST_F(Consuming, Line21ConsumerTimeoutRequeuesAndKeepsTheConsumer) {
  queue("q");
  fill("q", 2);
  ConsumerOptions slow = with_prefetch(1);
  slow.arguments["x-consumer-timeout"] = std::int64_t{200};
  Consumer consumer = subscribe("q", slow);
  const Delivery late = next(consumer);
  // The ack timeout requeues the message and frees its prefetch slot, so it is delivered again.
  const Delivery again = next(consumer);
  EXPECT_EQ(again.body(), late.body());
  EXPECT_TRUE(again.redelivered());
  EXPECT_EQ(again.delivery_count(), 1u);
  EXPECT_EQ(late.ack_confirmed().get().error().code, ErrorCode::kPreconditionFailed);
  again.ack();
  next(consumer).ack();
}

TEST_F(Consuming, Line21ExtendPostponesTheConsumerTimeout) {
  queue("q");
  fill("q", 2);
  ConsumerOptions slow = with_prefetch(2);
  slow.arguments["x-consumer-timeout"] = std::int64_t{5'000};
  Consumer consumer = subscribe("q", slow);
  const Delivery kept = next(consumer);
  const Delivery left = next(consumer);
  // Keep extending the ack deadline of `kept` until `left` times out and is redelivered.
  std::optional<Delivery> back;
  ASSERT_TRUE(eventually([&] {
    kept.extend();
    auto delivery = consumer.next(std::chrono::milliseconds(100));
    if (delivery) back = *delivery;
    return back.has_value();
  }));
  EXPECT_EQ(back->body(), left.body());
  EXPECT_TRUE(kept.ack_confirmed().get());
  back->ack();
}

TEST_F(Consuming, Line21UpdatedTimeoutAppliesToUnackedMessages) {
  queue("q");
  fill("q", 1);
  Consumer consumer = subscribe("q", with_prefetch(1));
  const Delivery late = next(consumer);
  update("q", {{"x-consumer-timeout", std::int64_t{200}}});
  const Delivery again = next(consumer);
  EXPECT_TRUE(again.redelivered());
  EXPECT_EQ(late.ack_confirmed().get().error().code, ErrorCode::kPreconditionFailed);
  again.ack();
}

TEST_F(Consuming, Line21InvalidConsumerArgumentsAreRefused) {
  queue("q");
  for (const auto& [name, value] :
       std::map<std::string, Value>{{"x-consumer-timeout", std::int64_t{0}},
                                    {"x-consumer-timeout-ms", std::int64_t{5}},
                                    {"x-priority", std::string("high")}}) {
    ConsumerOptions options;
    options.arguments[name] = value;
    const auto refused = connection().subscribe("q", options);
    ASSERT_FALSE(refused) << name;
    EXPECT_EQ(refused.error().code, ErrorCode::kPreconditionFailed);
    EXPECT_NE(refused.error().text.find(name), std::string::npos) << refused.error().text;
  }
}

TEST_F(Consuming, Line22DeletingAQueueCancelsItsConsumers) {
  queue("q");
  Consumer consumer = subscribe("q");
  ASSERT_TRUE(admin().delete_queue("q"));
  const auto delivery = consumer.next(kLong);
  ASSERT_FALSE(delivery);
  EXPECT_EQ(delivery.error().code, ErrorCode::kNotFound);
  ASSERT_TRUE(consumer.cancelled());
}

TEST_F(Consuming, Line22ConsumerSurvivesNodeAndRouterRestarts) {
  queue("q");
  Consumer consumer = subscribe("q");
  for (const std::string& id : cluster().all_ids()) {
    cluster().kill(id);
    cluster().start(id);
    publish_routed("", "q", id);
    const Delivery delivery = next(consumer);
    EXPECT_EQ(delivery.body(), id);
    EXPECT_TRUE(delivery.ack_confirmed().get());
  }
  EXPECT_FALSE(consumer.cancelled());
}

TEST_F(Consuming, Line23GetPollsOneMessage) {
  queue("q");
  fill("q", 3);
  const auto first = connection().get("q");
  ASSERT_TRUE(first && *first);
  EXPECT_EQ((*first)->body(), "0");
  const auto second = connection().get("q", true);
  ASSERT_TRUE(second && *second);
  EXPECT_EQ((*second)->body(), "1");
  EXPECT_EQ(admin().queue_status("q")->unacked, 1u);
  EXPECT_EQ(admin().queue_status("q")->ready, 1u);
  EXPECT_TRUE((*first)->ack_confirmed().get());
  EXPECT_EQ(take("q"), (Bodies{"2"}));
  const auto none = connection().get("q");
  ASSERT_TRUE(none);
  EXPECT_FALSE(none->has_value());
  EXPECT_EQ(connection().get("nosuch").error().code, ErrorCode::kNotFound);
}

}  // namespace
}  // namespace segue::client
