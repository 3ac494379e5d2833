#include "node/shards/delivery/awaited_routers.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

using Bodies = std::vector<std::string>;

/// A freshly started node in a cluster with two routers.
class DeferredSubscriptionsTest : public MemoryDataCenterTest {
 protected:
  static constexpr PeerId kOther{2};

  DeferredSubscriptionsTest() {
    options.routers = 2;
    declare(1);
    v1::QueueDefinition single = define(2);
    (*single.mutable_arguments())["x-single-active-consumer"].set_bool_value(true);
    definitions.back() = single;
    open();
    publish(numbered(3), {1, 2});
    connect(kRouter, "r1");
    connect(kOther, "r2");
  }

  void connect(PeerId peer, const std::string& router) {
    center->on_peer_up(peer, {.kind = v1::PEER_KIND_ROUTER, .id = router});
  }
  void resume_all() {
    center->on_consumers_resumed(kRouter);
    center->on_consumers_resumed(kOther);
  }

  /// Subscribes a consumer. `since` is the time of its original subscription, or 0 if it is new.
  void subscribe_since(PeerId peer, std::uint64_t consumer, std::uint64_t queue, std::int64_t since,
                       bool exclusive = false, std::int64_t activated = 0) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    command.mutable_subscribe()->set_queue_id(queue);
    command.mutable_subscribe()->set_prefetch_count(1);
    command.mutable_subscribe()->set_subscribed_ms(since);
    command.mutable_subscribe()->set_exclusive(exclusive);
    command.mutable_subscribe()->set_activated_ms(activated);
    center->on_consumer_command(peer, command);
  }
  /// Returns "subscribed", an error code, or an empty string if the consumer has no reply yet.
  std::string reply_to(PeerId peer, std::uint64_t consumer) const {
    for (const auto& [to, event] : output->events) {
      if (to != peer || event.consumer() != consumer) continue;
      return event.has_subscribed() ? "subscribed" : std::to_string(event.cancelled().code());
    }
    return "";
  }
};

TEST_F(DeferredSubscriptionsTest, ExclusiveConsumerKeepsQueueIfItsRouterReconnectsLast) {
  subscribe_since(kOther, 5, 1, 0);
  subscribe_since(kOther, 6, 1, 0, true);
  center->on_consumers_resumed(kOther);
  EXPECT_EQ(reply_to(kOther, 5) + reply_to(kOther, 6), "");
  subscribe_since(kRouter, 1, 1, 1000, true);
  EXPECT_EQ(reply_to(kRouter, 1), "subscribed") << "a restored consumer is not deferred";
  center->on_consumers_resumed(kRouter);
  EXPECT_EQ(reply_to(kOther, 5), "403");
  EXPECT_EQ(reply_to(kOther, 6), "403");
  subscribe_since(kOther, 7, 1, 0);
  EXPECT_EQ(reply_to(kOther, 7), "403") << "the wait is over";
}

TEST_F(DeferredSubscriptionsTest, OldestSubscriptionBecomesSingleActiveConsumer) {
  subscribe_since(kOther, 5, 2, 0);
  subscribe_since(kOther, 6, 2, 2000);
  center->on_consumers_resumed(kOther);
  subscribe_since(kRouter, 1, 2, 3000);
  subscribe_since(kRouter, 2, 2, 1000);
  run_until_idle();
  EXPECT_TRUE(output->deliveries.empty());
  center->on_consumers_resumed(kRouter);
  run_until_idle();
  EXPECT_EQ(take_bodies(2), numbered(1));
  const std::vector<std::pair<PeerId, std::uint64_t>> next = {
      {kOther, 6}, {kRouter, 1}, {kOther, 5}};
  unsubscribe(2, true);
  for (const auto& [peer, consumer] : next) {
    run_until_idle();
    EXPECT_EQ(take_bodies(consumer, peer), numbered(1)) << consumer;
    unsubscribe(consumer, true, peer);
  }
}

TEST_F(DeferredSubscriptionsTest, WaitForMissingRouterTimesOut) {
  subscribe_since(kOther, 5, 1, 0);
  subscribe_since(kOther, 6, 2, 1000);
  center->on_consumers_resumed(kOther);
  tick();
  EXPECT_EQ(reply_to(kOther, 5), "");
  EXPECT_TRUE(output->deliveries.empty());
  tick(AwaitedRouters::kMaxWait);
  run_until_idle();
  EXPECT_EQ(take_bodies(5, kOther), numbered(1));
  EXPECT_EQ(take_bodies(6, kOther), numbered(1));
}

TEST_F(DeferredSubscriptionsTest, TheLatestActiveConsumerPrecedesOlderOnes) {
  subscribe_since(kOther, 5, 2, 1000);
  subscribe_since(kRouter, 1, 2, 3000, false, 5000);
  subscribe_since(kOther, 6, 2, 2000, false, 4000);
  resume_all();
  run_until_idle();
  EXPECT_EQ(take_bodies(1), numbered(1));
}

TEST_F(DeferredSubscriptionsTest, AShardThatTheRouterHasYetToJoinKeepsWaiting) {
  subscribe_since(kOther, 5, 1, 0);
  center->on_consumers_resumed(kOther);
  center->on_consumers_resumed(kRouter, std::vector<std::uint32_t>{kShard});
  EXPECT_EQ(reply_to(kOther, 5), "");
}

TEST_F(DeferredSubscriptionsTest, ALostLinkDefersOnlyWhatWouldDisplaceItsConsumers) {
  resume_all();
  tick(AwaitedRouters::kMaxWait);
  subscribe_since(kRouter, 1, 1, 0);
  subscribe_since(kRouter, 2, 2, 0);
  subscribe_since(kOther, 7, 2, 0);
  center->on_peer_lost(kRouter, LinkEnding::kClosed);
  subscribe_since(kOther, 5, 1, 0, true);
  subscribe_since(kOther, 6, 1, 0);
  run_until_idle();
  EXPECT_EQ(reply_to(kOther, 5), "");
  EXPECT_EQ(reply_to(kOther, 6), "subscribed");
  EXPECT_EQ(take_bodies(7, kOther), Bodies());
  tick(AwaitedRouters::kReservation);
  run_until_idle();
  EXPECT_EQ(reply_to(kOther, 5), "403");
  EXPECT_EQ(take_bodies(7, kOther), numbered(1));
}

TEST_F(DeferredSubscriptionsTest, NothingWaitsForARouterThatHasLeft) {
  resume_all();
  subscribe_since(kRouter, 1, 1, 0, true);
  center->on_peer_lost(kRouter, LinkEnding::kLeft);
  subscribe_since(kOther, 5, 1, 0, true);
  EXPECT_EQ(reply_to(kOther, 5), "subscribed");
}

TEST_F(DeferredSubscriptionsTest, CommandsApplyToDeferredSubscriptions) {
  subscribe_since(kOther, 5, 1, 0, true);
  subscribe_since(kOther, 6, 1, 0);
  unsubscribe(5, false, kOther);
  subscribe_since(kRouter, 1, 1, 0, true);
  center->on_peer_lost(kRouter);
  connect(PeerId{3}, "r1");
  center->on_consumers_resumed(PeerId{3});
  center->on_consumers_resumed(kOther);
  run_until_idle();
  EXPECT_EQ(reply_to(kRouter, 1), "");
  EXPECT_EQ(reply_to(kOther, 6), "subscribed");
  EXPECT_EQ(take_bodies(6, kOther), numbered(1));
}

TEST_F(DeferredSubscriptionsTest, MissingQueueFailsImmediately) {
  subscribe_since(kOther, 5, 99, 0);
  EXPECT_EQ(reply_to(kOther, 5), "404");
}

}  // namespace
}  // namespace segue::node
