// Tests message groups through the MemoryDataCenter interface.

#include "node/queues/consumer/message_groups.h"

#include "node/base/incremental_task_queue.h"
#include "tests/node/shards/delivery/groups_fixture.h"

namespace segue::node {
namespace {

using Bodies = std::vector<std::string>;
using MessageGroupQueue = MessageGroupsTest;

TEST_F(MessageGroupQueue, OneGroupGoesToOneConsumerAndOthersInParallel) {
  for (const bool durable : {true, false}) {
    const std::uint64_t queue = durable ? 1 : 2;
    declare_groups(queue, durable);
    const std::uint64_t one = 10 * queue;
    const std::uint64_t two = one + 1;
    subscribe(one, queue, {.prefetch = 1});
    subscribe(two, queue, {.prefetch = 1});
    publish({"a1", "a2", "a3", "b1", "b2"}, queue);
    run_until_idle();
    EXPECT_EQ(take_bodies(one), (Bodies{"a1"}));
    EXPECT_EQ(take_bodies(two), (Bodies{"b1"}));
    EXPECT_EQ(status(queue).groups(), 2u);
    EXPECT_EQ(status(queue).ready(), 3u);
    settle(two, 1, 1);
    run_until_idle();
    EXPECT_EQ(take_bodies(two), (Bodies{"b2"})) << "a2 waits for a1";
    settle(two, 2, 2);
    run_until_idle();
    EXPECT_EQ(take_bodies(two), (Bodies{}));
    EXPECT_EQ(status(queue).groups(), 1u);
    settle(one, 1, 1);
    run_until_idle();
    const Bodies first = take_bodies(one);
    const Bodies second = take_bodies(two);
    EXPECT_EQ(first.size() + second.size(), 1u);
    EXPECT_EQ(first.empty() ? second : first, (Bodies{"a2"}));
  }
}

TEST_F(MessageGroupQueue, LaterMessagesOfAGroupFollowToItsConsumerWithinItsCredit) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 3});
  subscribe(2, 1, {.prefetch = 3});
  publish({"a1"}, 1);
  run_until_idle();
  const std::uint64_t owner = output->deliveries.at(0).delivery.consumer();
  publish({"a2", "a3", "a4", "b1"}, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(owner), (Bodies{"a1", "a2", "a3"}));
  EXPECT_EQ(take_bodies(3 - owner), (Bodies{"b1"}));
  settle(owner, 1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(owner), (Bodies{"a4"}));
}

TEST_F(MessageGroupQueue, UngroupedMessagesAreDeliveredNormally) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 2});
  publish({"-1", "-2", "-3"}, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"-1", "-2"}));
  EXPECT_EQ(status(1).groups(), 0u);
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"-1"}));
  settle(1, 2, 3);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"-3"}));
}

TEST_F(MessageGroupQueue, RequeuedMessagePrecedesRestOfGroup) {
  declare_groups(1);
  publish({"a1", "a2", "a3", "a4"}, 1);
  subscribe(1, 1, {.prefetch = 2});
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1", "a2"}));
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1"})) << "a2 is unsettled, and a1 precedes a3";
  settle(1, 2, 3, v1::OUTCOME_RELEASE);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1", "a2"}));
}

TEST_F(MessageGroupQueue, FullyRequeuedGroupCanChangeOwner) {
  declare_groups(1);
  publish({"a1", "a2"}, 1);
  subscribe(1, 1, {.prefetch = 1});
  run_until_idle();
  subscribe(2, 1, {.prefetch = 1, .priority = 1});
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{"a1"}));
}

TEST_F(MessageGroupQueue, GroupFailsOverFromFirstUnsettledMessage) {
  declare_groups(1);
  publish({"a1", "a2", "a3", "a4"}, 1);
  subscribe(1, 1, {.prefetch = 3}, PeerId{7});
  run_until_idle();
  settle(1, 1, 1, v1::OUTCOME_ACK, 0, PeerId{7});
  run_until_idle();
  EXPECT_EQ(take_bodies(1, PeerId{7}), (Bodies{"a1", "a2", "a3", "a4"}));
  subscribe(2, 1, {.prefetch = 10});
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{}));
  center->on_peer_lost(PeerId{7});
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{"a2", "a3", "a4"}));
  EXPECT_EQ(status(1).groups(), 1u);
}

TEST_F(MessageGroupQueue, LargeSettlesAndRequeuesAreIncrementalAndOrdered) {
  constexpr std::uint64_t kCount = 3 * IncrementalTaskQueue::kRangesPerIteration;
  declare_groups(1);
  Bodies all;
  for (std::uint64_t i = 0; i < kCount; ++i) {
    all.push_back((i % 2 == 0 ? "a" : "b") + std::to_string(i));
  }
  publish(all, 1);
  subscribe(1, 1, {}, PeerId{7});
  run_until_idle();
  ASSERT_EQ(status(1).unacked(), kCount);
  settle(1, 1, kCount / 2, v1::OUTCOME_ACK, 0, PeerId{7});
  EXPECT_GT(status(1).unacked(), kCount / 2);
  run_until_idle();
  EXPECT_EQ(status(1).unacked(), kCount / 2);
  center->on_peer_lost(PeerId{7});
  EXPECT_GT(status(1).unacked(), 0u);
  subscribe(2, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(2), Bodies(all.begin() + kCount / 2, all.end()));
  EXPECT_EQ(status(1).groups(), 2u);
}

TEST_F(MessageGroupQueue, ACancelledConsumerKeepsItsGroupsUntilTheyAreSettled) {
  declare_groups(1);
  publish({"a1", "a2", "b1"}, 1);
  subscribe(1, 1, {.prefetch = 1});
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1"}));
  unsubscribe(1, false);
  subscribe(2, 1, {.prefetch = 10});
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{"b1"})) << "consumer 1 still owns group a";
  settle(1, 1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{"a2"}));
}

TEST_F(MessageGroupQueue, GroupContinuesAfterDeadLetter) {
  declare_groups(1, true, {{"x-delivery-limit", 0}});
  publish({"a1", "a2"}, 1);
  subscribe(1, 1, {.prefetch = 1});
  run_until_idle();
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);  // exceeds the delivery limit
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1", "a2"}));
}

TEST_F(MessageGroupQueue, SkippedMessagesCanExpireOrBeDroppedOrPurged) {
  declare_groups(1, true, {{"x-message-ttl", 1000}});
  declare_groups(2, true, {{"x-max-length", 2}});
  declare_groups(3);
  for (std::uint64_t queue = 1; queue <= 3; ++queue) {
    subscribe(queue, queue, {.prefetch = 1});
    publish({"a1"}, queue);
    run_until_idle();
    publish({"a2", "a3", "a4"}, queue);
    run_until_idle();
    EXPECT_EQ(take_bodies(queue), (Bodies{"a1"}));
  }
  for (int i = 0; i < 30; ++i) tick();
  EXPECT_EQ(status(1).ready(), 0u);
  EXPECT_EQ(status(1).expired_total(), 3u);
  EXPECT_EQ(status(2).ready(), 2u);
  EXPECT_EQ(purge(3).reply.purged(), 3u);
  for (std::uint64_t queue = 1; queue <= 3; ++queue) {
    publish({"a5"}, queue);
    settle(queue, 1, 1);
    run_until_idle();
    EXPECT_EQ(take_bodies(queue), queue == 2 ? Bodies{"a3"} : Bodies{"a5"});
  }
}

TEST_F(MessageGroupQueue, AnExpiredMessageOfAFreeGroupIsNotDelivered) {
  declare_groups(1, true, {{"x-message-ttl", 1000}});
  publish({"a1", "a2"}, 1);
  subscribe(1, 1, {.prefetch = 2});
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1", "a2"}));
  tick(std::chrono::milliseconds(2000));
  publish({"a3"}, 1);
  settle(1, 1, 2, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a3"}));
}

TEST_F(MessageGroupQueue, GetSkipsGroupsOwnedByOthers) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 1});
  publish({"a1", "a2", "b1", "b2", "-1"}, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1"}));
  const auto one = get(90, 1);
  ASSERT_EQ(one.messages.size(), 1u);
  EXPECT_EQ(one.messages[0].body, "b1");
  EXPECT_EQ(get(91, 1).messages.at(0).body, "-1") << "another session owns group b";
  EXPECT_TRUE(get(91, 1).messages.empty());
  EXPECT_EQ(get(90, 1).messages.at(0).body, "b2") << "this session owns group b";
  EXPECT_EQ(status(1).groups(), 2u);
  settle(90, 1, 1, v1::OUTCOME_REQUEUE);
  settle(90, 2, 2, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(get(91, 1, true).messages.at(0).body, "b1");
  EXPECT_EQ(get(91, 1, true).messages.at(0).body, "b2");
  settle(1, 1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a2"}));
}

TEST_F(MessageGroupQueue, ConsumersWithoutAcksTakeAnyGroupInOrder) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 1});
  publish({"a1", "a2", "b1"}, 1);
  run_until_idle();
  subscribe(2, 1, {.no_ack = true});
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1"}));
  EXPECT_EQ(take_bodies(2), (Bodies{"b1"}));
  settle(1, 1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1).size() + take_bodies(2).size(), 1u);
}

TEST_F(MessageGroupQueue, LookaheadPastBusyGroupIsBounded) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 1});
  publish({"a1"}, 1);
  run_until_idle();
  recounts = false;
  const std::vector<std::string> busy(5000, "a2");
  for (std::size_t sent = 0; sent < MessageGroups::kMaxWindow; sent += busy.size()) {
    publish(busy, 1);
    run_iteration();
  }
  publish({"b1"}, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a1"}));
  subscribe(2, 1, {.prefetch = 1});
  for (int i = 0; i < 8; ++i) {
    tick();
    run_until_idle();
  }
  EXPECT_EQ(take_bodies(2), (Bodies{})) << "b1 is beyond the lookahead window";
  EXPECT_EQ(status(1).crowded_key().key(), "a");
  EXPECT_EQ(status(1).crowded_key().messages(), MessageGroups::kMaxWindow);
  settle(1, 1, 1);
  run_until_idle();
  run_until_idle();
  // The queue looks only a fixed number of messages ahead for one that it can deliver. The ack let
  // it deliver an "a2", which brought "b1" within that distance.
  const Bodies one = take_bodies(1);
  const Bodies two = take_bodies(2);
  ASSERT_EQ(one.size() + two.size(), 2u);
  EXPECT_EQ((one.empty() || one[0] == "a2") ? two.back() : one.back(), "b1");
}

TEST_F(MessageGroupQueue, AfterARestartGroupsAreServedFromTheirFirstUnsettledMessage) {
  declare_groups(1);
  subscribe(1, 1, {.prefetch = 2});
  publish({"a1", "a2", "a3", "b1"}, 1);
  run_until_idle();
  settle(1, 1, 1);
  run_until_idle();
  reopen();
  subscribe(2, 1, {.prefetch = 1});
  subscribe(3, 1, {.prefetch = 1});
  run_until_idle();
  EXPECT_EQ(take_bodies(2), (Bodies{"a2"}));
  EXPECT_EQ(take_bodies(3), (Bodies{"b1"}));
}

TEST_F(MessageGroupQueue, ALongQueueOnDiskIsServedInOrderOfEachGroup) {
  options.memory_limit = 8 << 20;
  options.checkpoint_wal_bytes = 1ull << 40;
  open();
  declare_groups(1);
  constexpr int kEach = 8000;
  std::map<char, int> sent;
  for (int i = 0; i < 4 * kEach; i += 64) {
    std::vector<std::string> bodies;
    for (int k = 0; k < 64; ++k) {
      const char group = static_cast<char>('a' + k % 4);
      std::string body = group + std::to_string(++sent[group]);
      body.resize(1024, ' ');
      bodies.push_back(body);
    }
    publish(bodies, 1);
    run_iteration();
    run_iteration();
    clock.advance(std::chrono::milliseconds(6));
  }
  for (std::uint64_t consumer = 1; consumer <= 4; ++consumer) {
    subscribe(consumer, 1, {.prefetch = 50});
  }
  std::map<char, int> last;
  std::map<char, std::uint64_t> owner;
  int delivered = 0;
  for (int idle = 0; idle < 50; ++idle) {
    run_iteration();
    clock.advance(std::chrono::milliseconds(6));
    for (std::uint64_t consumer = 1; consumer <= 4; ++consumer) {
      for (const SeenMessage& message : take(consumer)) {
        ASSERT_EQ(std::stoi(message.body.substr(1)), ++last[message.body[0]]) << message.body[0];
        settle(consumer, message.number, message.number);
        ++delivered;
        idle = 0;
      }
    }
  }
  EXPECT_EQ(delivered, 4 * kEach);
  EXPECT_EQ(status(1).ready() + status(1).unacked(), 0u);
}

}  // namespace
}  // namespace segue::node
