#include <chrono>
#include <string>
#include <vector>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

using std::chrono::milliseconds;
using Bodies = std::vector<std::string>;

/// Queue 1 is durable, and consumer 1 waits for its messages with a prefetch limit of 4.
class UnloggedMessagesTest : public MemoryDataCenterTest {
 protected:
  UnloggedMessagesTest() {
    declare(1);
    subscribe(1, 1, Terms{.prefetch = 4});
    run_until_idle();
  }

  /// Publishes messages that nobody asked to keep. Returns true if they were logged at once.
  bool logs(const Bodies& bodies, const std::vector<std::uint64_t>& queues = {1},
            bool is_resent = false) {
    const std::size_t records = disk.log().size();
    v1::ShardPublish message = publish_of(bodies, queues);
    message.set_batch_id(++last_batch);
    message.set_skips_sync(true);
    message.set_is_unconfirmed(true);
    message.set_is_resent(is_resent);
    center->on_publish(kRouter, message, joined(bodies));
    run_until_idle();
    EXPECT_NE(confirm_of(last_batch), nullptr);
    return disk.log().size() > records;
  }
  /// Restarts the node as after a crash. Returns the messages of queue 1, which must be flagged.
  Bodies survivors_of_a_crash() {
    open();
    subscribe(2, 1);
    run_until_idle();
    Bodies bodies;
    for (const SeenMessage& message : output->take(kRouter, 2)) {
      EXPECT_TRUE(message.redelivered) << message.body;
      bodies.push_back(message.body);
    }
    return bodies;
  }
};

TEST_F(UnloggedMessagesTest, AMessageThatIsSettledInTimeIsNeverLogged) {
  const std::size_t records = disk.log().size();
  for (std::uint64_t tag = 1; tag <= 20; ++tag) {
    EXPECT_FALSE(logs({"a"}));
    EXPECT_EQ(take_bodies(1), Bodies{"a"});
    tick(milliseconds(99));
    settle(1, tag, tag);
  }
  tick(std::chrono::seconds(1));
  EXPECT_EQ(disk.log().size(), records);
}

TEST_F(UnloggedMessagesTest, OnlyTheUnsettledOnesAreLoggedAfterATenthOfASecond) {
  ASSERT_FALSE(logs({"a", "b", "c", "d"}));
  settle(1, 2, 2);
  settle(1, 4, 4);
  run_until_idle();
  EXPECT_EQ(center->next_timer_in(), milliseconds(100));
  clock.advance(milliseconds(100));
  run_until_idle();
  EXPECT_EQ(status(1).unacked(), 2U);
  EXPECT_EQ(survivors_of_a_crash(), (Bodies{"a", "c"}));
}

TEST_F(UnloggedMessagesTest, AnAckAfterThatIsLoggedToo) {
  ASSERT_FALSE(logs({"a", "b"}));
  tick();
  ASSERT_FALSE(logs({"c"}));
  settle(1, 2, 3);
  tick();
  EXPECT_EQ(survivors_of_a_crash(), Bodies{"a"});
}

TEST_F(UnloggedMessagesTest, ARequeueLogsThem) {
  ASSERT_FALSE(logs({"a"}));
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(survivors_of_a_crash(), Bodies{"a"});
}

TEST_F(UnloggedMessagesTest, ANewMessageDoesNotInheritTheDeliveryCountOfAnUnloggedOne) {
  publish({"logged"}, {1});
  run_until_idle();
  settle(1, 1, 1);
  run_until_idle();
  ASSERT_FALSE(logs({"a"}));
  subscribe(2, 1, Terms{.no_ack = true});
  unsubscribe(1, /*requeue=*/true);
  run_until_idle();
  ASSERT_EQ(take_bodies(2), Bodies{"a"});
  reopen();
  publish({"new"}, {1});
  run_until_idle();
  const std::vector<SeenMessage> messages = get(3, 1).messages;
  ASSERT_EQ(messages.size(), 1U);
  EXPECT_EQ(messages[0].delivery_count, 0U);
}

TEST_F(UnloggedMessagesTest, TheyAreLoggedBeforeALaterMessage) {
  ASSERT_FALSE(logs({"a"}));
  publish({"confirmed"}, {1});
  run_until_idle();
  EXPECT_EQ(survivors_of_a_crash(), (Bodies{"a", "confirmed"}));
}

TEST_F(UnloggedMessagesTest, ACleanStopKeepsThem) {
  ASSERT_FALSE(logs({"a"}));
  reopen();
  EXPECT_EQ(drain(), Bodies{"a"});
}

TEST_F(UnloggedMessagesTest, AFullDiskStillTakesThem) {
  ASSERT_FALSE(logs({"a"}));
  disk.wal_full = true;
  tick();
  EXPECT_EQ(survivors_of_a_crash(), Bodies{"a"});
}

TEST_F(UnloggedMessagesTest, EveryTargetMustHaveAConsumerThatWaits) {
  declare(2);
  EXPECT_TRUE(logs({"one queue has no consumer"}, {1, 2}));
  EXPECT_TRUE(logs({"more", "than", "the", "prefetch"}));
  EXPECT_TRUE(logs({"an earlier message is ready"}));
}

TEST_F(UnloggedMessagesTest, ARepeatIsFlaggedWhetherItIsLoggedOrNot) {
  EXPECT_FALSE(logs({"a"}, {1}, /*is_resent=*/true));
  declare(2);
  EXPECT_TRUE(logs({"b"}, {1, 2}, /*is_resent=*/true));
  logs({"c"});
  std::vector<bool> flags;
  for (const SeenMessage& message : output->take(kRouter, 1)) flags.push_back(message.redelivered);
  EXPECT_EQ(flags, (std::vector{true, true, false}));
}

TEST_F(UnloggedMessagesTest, QueuesWithFurtherPromisesLogEveryMessage) {
  const std::vector<std::pair<std::string, std::string>> arguments = {
      {"x-queue-type", "quorum"}, {"x-queue-type", "stream"},     {"x-dead-letter-exchange", "x"},
      {"x-max-priority", ""},     {"x-deduplication-window", ""}, {"x-key-source", "routing-key"}};
  std::uint64_t id = 1;
  for (const auto& [name, text] : arguments) {
    v1::QueueDefinition definition = define(++id);
    v1::FieldValue& value = (*definition.mutable_arguments())[name];
    if (text.empty()) {
      value.set_int_value(5);
    } else {
      value.set_string_value(text);
    }
    center->add_queue(definition);
    subscribe(id, id);
    run_until_idle();
    EXPECT_TRUE(logs({"a"}, {id})) << name << " " << text;
  }
}

}  // namespace
}  // namespace segue::node
