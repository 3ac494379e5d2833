#include "node/delivery/held_subscriptions.h"

#include "tests/node/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

using Bodies = std::vector<std::string>;

/// A node that has just started, and two routers.
class HeldSubscriptionsTest : public MemoryDataCenterTest {
 protected:
  static constexpr PeerId kOther{2};

  HeldSubscriptionsTest() {
    options.routers = 2;
    declare(1);
    v1::QueueDefinition single = define(2);
    (*single.mutable_arguments())["x-single-active-consumer"].set_bool_value(true);
    definitions.back() = single;
    open();
    publish(numbered(3), {1, 2});
  }

  /// `since`: when it first subscribed; 0: now.
  void come(PeerId peer, std::uint64_t consumer, std::uint64_t queue, std::int64_t since,
            bool exclusive = false) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    command.mutable_subscribe()->set_queue_id(queue);
    command.mutable_subscribe()->set_prefetch_count(1);
    command.mutable_subscribe()->set_subscribed_ms(since);
    command.mutable_subscribe()->set_exclusive(exclusive);
    host->on_consumer_command(peer, command);
  }
  /// What the peer's consumer was told: "subscribed", the number of an error, or nothing yet.
  std::string told(PeerId peer, std::uint64_t consumer) const {
    for (const auto& [to, event] : output->events) {
      if (to != peer || event.consumer() != consumer) continue;
      return event.has_subscribed() ? "subscribed" : std::to_string(event.cancelled().code());
    }
    return "";
  }
};

TEST_F(HeldSubscriptionsTest, AnExclusiveConsumerKeepsItsQueueThoughItsRouterIsTheLastToComeBack) {
  come(kOther, 5, 1, 0);
  come(kOther, 6, 1, 0, true);
  host->on_consumers_resumed(kOther);
  EXPECT_EQ(told(kOther, 5) + told(kOther, 6), "");
  come(kRouter, 1, 1, 1000, true);
  EXPECT_EQ(told(kRouter, 1), "subscribed") << "it had the queue: it need not wait";
  host->on_consumers_resumed(kRouter);
  EXPECT_EQ(told(kOther, 5), "403");
  EXPECT_EQ(told(kOther, 6), "403");
  come(kOther, 7, 1, 0);
  EXPECT_EQ(told(kOther, 7), "403") << "at once";
}

TEST_F(HeldSubscriptionsTest, TheSingleActiveConsumerIsTheOneThatWasFirst) {
  come(kOther, 5, 2, 0);
  come(kOther, 6, 2, 2000);
  host->on_consumers_resumed(kOther);
  come(kRouter, 1, 2, 3000);
  come(kRouter, 2, 2, 1000);
  settle_down();
  EXPECT_TRUE(output->deliveries.empty());
  host->on_consumers_resumed(kRouter);
  settle_down();
  EXPECT_EQ(take_bodies(2), numbered(1));
  const std::vector<std::pair<PeerId, std::uint64_t>> next = {
      {kOther, 6}, {kRouter, 1}, {kOther, 5}};
  unsubscribe(2, true);
  for (const auto& [peer, consumer] : next) {
    settle_down();
    EXPECT_EQ(take_bodies(consumer, peer), numbered(1)) << consumer;
    unsubscribe(consumer, true, peer);
  }
}

TEST_F(HeldSubscriptionsTest, ARouterThatStaysAwayIsNotWaitedForLong) {
  come(kOther, 5, 1, 0);
  come(kOther, 6, 2, 1000);
  host->on_consumers_resumed(kOther);
  tick();
  EXPECT_EQ(told(kOther, 5) + told(kOther, 6), "");
  tick(HeldSubscriptions::kLongest);
  EXPECT_EQ(told(kOther, 5), "subscribed");
  EXPECT_EQ(told(kOther, 6), "subscribed");
}

TEST_F(HeldSubscriptionsTest, WhatIsSaidOfAConsumerThatWaitsHoldsForIt) {
  come(kOther, 5, 1, 0, true);
  come(kOther, 6, 1, 0);
  unsubscribe(5, false, kOther);
  come(kRouter, 1, 1, 0, true);
  host->on_peer_lost(kRouter);
  host->on_consumers_resumed(PeerId{3});  // it is back
  host->on_consumers_resumed(kOther);
  settle_down();
  EXPECT_EQ(told(kRouter, 1), "");
  EXPECT_EQ(told(kOther, 6), "subscribed");
  EXPECT_EQ(take_bodies(6, kOther), numbered(1));
}

TEST_F(HeldSubscriptionsTest, AQueueThatDoesNotExistIsSaidAtOnce) {
  come(kOther, 5, 99, 0);
  EXPECT_EQ(told(kOther, 5), "404");
}

}  // namespace
}  // namespace segue::node
