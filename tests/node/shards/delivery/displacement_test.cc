#include "node/shards/delivery/awaited_routers.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// A freshly started node that still awaits both routers. Queue 1 holds three messages.
class DisplacementTest : public MemoryDataCenterTest, public PolicySource {
 protected:
  static constexpr PeerId kSecond{2};
  using Positions = std::vector<std::uint64_t>;

  void start(const std::string& argument = "") {
    options.routers = 2;
    define(1);
    auto& arguments = *definitions[0].mutable_arguments();
    if (argument == "x-retry-delay") {
      arguments[argument].set_int_value(60'000);
    } else if (!argument.empty()) {
      arguments[argument].set_bool_value(true);
    }
    restart();
    publish(numbered(3), {1});
    run_until_idle();
  }
  void restart() {
    open();
    center->on_peer_up(kRouter, {.kind = v1::PEER_KIND_ROUTER, .id = "r1"});
    center->on_peer_up(kSecond, {.kind = v1::PEER_KIND_ROUTER, .id = "r2"});
  }
  void add_shard(ShardId) override { center->add_queue(definitions[0]); }
  void remove_shard(ShardId) override {}
  bool has_stale_queues() const override { return false; }
  void catch_up(QueueId) override {}
  void describe(QueueId, v1::QueueDescription&) const override {}

  /// Subscribes a displacing consumer, and returns its subscription time, or 0 if it is refused.
  std::int64_t displace(PeerId peer, std::uint64_t consumer, std::int64_t subscribed_ms = 0) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    v1::Subscribe& terms = *command.mutable_subscribe();
    terms.set_queue_id(1);
    terms.set_exclusive(true);
    terms.set_displace(true);
    terms.set_reports_positions(true);
    terms.set_subscribed_ms(subscribed_ms);
    center->on_consumer_command(peer, command);
    const std::int64_t given = output->events.back().second.subscribed().subscribed_ms();
    run_until_idle();
    return given;
  }
  bool is_displaced(std::uint64_t consumer) const {
    return std::ranges::any_of(output->events, [&](const auto& sent) {
      return sent.second.consumer() == consumer &&
             sent.second.cancelled().cause().reason() == v1::ErrorCause::CONSUMER_DISPLACED;
    });
  }
  Positions positions_of(std::uint64_t consumer) const {
    Positions positions;
    for (const auto& sent : output->deliveries) {
      v1::DeliveryBatch batch;
      if (sent.delivery.consumer() != consumer || !batch.ParseFromString(sent.delivery.batch()))
        continue;
      EXPECT_EQ(sent.delivery.next_offset(), 0u) << "the router would take the queue for a stream";
      positions.insert(positions.end(), batch.offsets().begin(), batch.offsets().end());
    }
    return positions;
  }
  void expect_immediate_takeover() {
    displace(kRouter, 1);
    EXPECT_EQ(take_bodies(1), numbered(3));
    publish({"m4"}, {1});
    displace(kSecond, 2);
    EXPECT_TRUE(is_displaced(1));
    const std::vector<SeenMessage> messages = take(2, kSecond);
    ASSERT_EQ(messages.size(), 4u);
    for (std::size_t i = 0; i < 3; ++i)
      EXPECT_EQ(messages[i], (SeenMessage{numbered(3)[i], true, 0, i + 1, "key"}));
    center->on_peer_lost(kSecond, LinkEnding::kSilence);
    displace(kRouter, 3);
    EXPECT_EQ(take_bodies(3), numbered(4)) << "the queue is not reserved for the lost router";
  }
};

TEST_F(DisplacementTest, RequeuesInOrderWithoutCountingOrBackoff) {
  start("x-retry-delay");
  expect_immediate_takeover();
}

TEST_F(DisplacementTest, DoesNotWaitForASingleActiveConsumer) {
  start("x-single-active-consumer");
  expect_immediate_takeover();
}

TEST_F(DisplacementTest, DoesNotWaitForTheOwnersOfGroups) {
  start("x-message-groups");
  expect_immediate_takeover();
}

TEST_F(DisplacementTest, CancelsOrdinaryConsumersAndExcludesLaterOnes) {
  start();
  center->on_consumers_resumed(kRouter);
  center->on_consumers_resumed(kSecond);
  subscribe(1, 1, {.prefetch = 1});
  subscribe(2, 1, {.prefetch = 1});
  run_until_idle();
  EXPECT_TRUE(positions_of(1).empty());
  displace(kSecond, 3);
  EXPECT_TRUE(is_displaced(1) && is_displaced(2));
  EXPECT_EQ(take_bodies(3, kSecond), numbered(3));
  subscribe(4, 1);
  EXPECT_EQ(output->events.back().second.cancelled().cause().reason(),
            v1::ErrorCause::EXCLUSIVE_CONSUMER);
}

TEST_F(DisplacementTest, TheNewestConsumerWinsInEitherOrderOfReturn) {
  start();
  const std::int64_t older = displace(kRouter, 1);
  const std::int64_t newer = displace(kSecond, 2);
  for (const bool older_first : {true, false}) {
    restart();
    if (older_first) displace(kRouter, 1, older);
    EXPECT_EQ(displace(kSecond, 2, newer), newer);
    if (!older_first) displace(kRouter, 1, older);
    EXPECT_TRUE(is_displaced(1));
    EXPECT_FALSE(is_displaced(2));
  }
}

TEST_F(DisplacementTest, ANewConsumerWinsAgainstTheTimeOfAFasterClock) {
  constexpr std::int64_t kFuture = std::int64_t{1} << 50;
  start();
  displace(kSecond, 2);
  EXPECT_EQ(displace(kRouter, 1, kFuture), 0);
  EXPECT_FALSE(is_displaced(2));
  restart();
  displace(kRouter, 1, kFuture);
  EXPECT_GT(displace(kSecond, 2), kFuture);
  EXPECT_TRUE(is_displaced(1));
}

TEST_F(DisplacementTest, ADisplacedConsumerCannotReturnAfterItsSuccessorHasLeft) {
  start();
  const std::int64_t older = displace(kRouter, 1);
  displace(kSecond, 2);
  unsubscribe(2, true, kSecond);
  EXPECT_EQ(displace(kRouter, 1, older), 0);
}

TEST_F(DisplacementTest, AMoveKeepsTheSubscriptionTime) {
  start();
  center->follow_policies(*this);
  const std::int64_t older = displace(kRouter, 1);
  displace(kSecond, 2);
  center->shards().begin_export(ShardId{kShard}, [](const storage::ReplayedRecord&) {});
  const v1::ShardHandover handover = *center->shards().seal(ShardId{kShard}, {1, 1});
  run_until_idle();
  ASSERT_TRUE(center->shards().lead(ShardId{kShard}, 0, &handover).is_ok());
  run_until_idle();
  EXPECT_EQ(displace(kRouter, 1, older), 0);
  EXPECT_FALSE(is_displaced(2));
  displace(kRouter, 3);
  EXPECT_TRUE(is_displaced(2));
  EXPECT_EQ(positions_of(3), (Positions{0, 1, 2}));
}

TEST_F(DisplacementTest, PositionsSurviveRestartsAndAreNotReused) {
  start();
  displace(kRouter, 1);
  EXPECT_EQ(positions_of(1), (Positions{0, 1, 2}));
  settle(1, 2, 2, v1::OUTCOME_ACK, 1);
  run_until_idle();
  restart();
  for (const PeerId router : {kRouter, kSecond}) center->on_consumers_resumed(router);
  displace(kRouter, 1);
  EXPECT_EQ(positions_of(1), (Positions{0, 2}));
  settle(1, 1, 2, v1::OUTCOME_ACK, 1);
  run_until_idle();
  reopen();
  center->on_peer_up(kRouter, {.kind = v1::PEER_KIND_ROUTER, .id = "r1"});
  tick(AwaitedRouters::kMaxWait);
  publish({"m4"}, {1});
  displace(kRouter, 1);
  EXPECT_EQ(positions_of(1), Positions{3});
}

TEST_F(DisplacementTest, PositionsOfDifferentLanesDiffer) {
  start();
  (*definitions[0].mutable_arguments())["x-fair"].set_bool_value(true);
  restart();
  publish({"m4"}, {1});
  displace(kRouter, 1);
  const Positions positions = positions_of(1);
  EXPECT_EQ(std::set(positions.begin(), positions.end()).size(), 4u);
}

}  // namespace
}  // namespace segue::node
