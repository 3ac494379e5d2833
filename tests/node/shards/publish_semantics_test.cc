// Tests the publishing rules that the node enforces. Each test name starts with the number of its
// rule in docs/reference/semantics/.

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

using Bodies = std::vector<std::string>;

class PublishSemantics : public MemoryDataCenterTest {};

// ---- Semantics rule 2: confirms and durability

TEST_F(PublishSemantics, S02_IntervalQueueConfirmsOnWriteAndReportsItsDurability) {
  v1::QueueDefinition definition = define(1);
  (*definition.mutable_arguments())["x-durability"].set_int_value(500);
  center->add_queue(definition);
  const auto batch = publish({"a"}, {1});
  run_iteration();
  ASSERT_NE(confirm_of(batch), nullptr);
  EXPECT_EQ(confirm_of(batch)->durability(), v1::DURABILITY_INTERVAL);
}

TEST_F(PublishSemantics, S02_QueueCanOverrideClusterDurabilityWithSync) {
  options.durability_sync = false;
  open();
  declare(1);
  v1::QueueDefinition definition = define(2);
  (*definition.mutable_arguments())["x-durability"].set_string_value("sync");
  center->add_queue(definition);
  const auto weak = publish({"a"}, {1});
  const auto strong = publish({"a"}, {2});
  run_iteration();
  EXPECT_EQ(confirm_of(weak)->durability(), v1::DURABILITY_INTERVAL);
  EXPECT_EQ(confirm_of(strong)->durability(), v1::DURABILITY_SYNC);
}

TEST_F(PublishSemantics, S02_AMessageThatNobodyAwaitsSkipsTheSyncUnlessOthersDependOnIt) {
  const auto syncs = [this](std::uint64_t queue) {
    v1::ShardPublish message = publish_of({"a"}, {queue});
    message.set_batch_id(++last_batch);
    message.set_skips_sync(true);
    center->on_publish(kRouter, message, joined({"a"}));
    const bool synced = disk.last_record_syncs;
    run_until_idle();
    return synced;
  };
  declare(1);
  publish({"b"}, {1});
  EXPECT_TRUE(disk.last_record_syncs);
  EXPECT_FALSE(syncs(1));
  EXPECT_EQ(drain(), (Bodies{"b", "a"}));

  declare(2);
  publish({"persistent"}, {2});
  run_until_idle();
  subscribe(2, 2);
  EXPECT_TRUE(syncs(2)) << "its delivery watermark also covers the earlier message";

  v1::QueueDefinition definition = define(3);
  (*definition.mutable_arguments())["x-deduplication-window"].set_int_value(1000);
  center->add_queue(definition);
  EXPECT_TRUE(syncs(3));
}

TEST_F(PublishSemantics, S02_AnAckWaitsBrieflyToShareTheWriteOfAPublish) {
  options.ack_delay = std::chrono::milliseconds(10);
  open();
  declare(1);
  subscribe(1, 1);
  publish({"a", "b"}, {1});
  run_until_idle();
  const std::size_t records = disk.log().size();
  settle(1, 1, 1);
  run_until_idle();
  EXPECT_EQ(disk.log().size(), records);
  publish({"c"}, {1});
  run_until_idle();
  EXPECT_EQ(disk.log().size(), records + 2);

  settle(1, 2, 2);
  run_until_idle();
  EXPECT_EQ(center->next_timer_in(), options.ack_delay);
  clock.advance(options.ack_delay);
  run_until_idle();
  EXPECT_EQ(disk.log().size(), records + 3);
}

TEST_F(PublishSemantics, S02_AnAckDoesNotFollowAWriteThatHasAlreadyStarted) {
  options.ack_delay = std::chrono::milliseconds(10);
  open();
  declare(1);
  subscribe(1, 1);
  publish({"a"}, {1});
  run_until_idle();
  publish({"b"}, {1});
  center->end_iteration(clock.now(), clock.wall_ms());
  const std::size_t records = disk.unflushed();
  settle(1, 1, 1);
  center->end_iteration(clock.now(), clock.wall_ms());
  EXPECT_EQ(disk.unflushed(), records) << "the ack would need a sync of its own";
}

TEST_F(PublishSemantics, S02_ATransientQueueIsEmptyAfterARestart) {
  declare(1, false);
  publish({"a"}, {1});
  run_iteration();
  EXPECT_EQ(status(1).ready(), 1u);
  open();
  EXPECT_EQ(status(1).ready(), 0u);
  const auto batch = publish({"b"}, {1});
  ASSERT_NE(confirm_of(batch), nullptr);
  subscribe(1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"b"}));
}

// ---- Semantics rule 4: several queues

TEST_F(PublishSemantics, S04_SeveralQueuesEachGetOneCopyUnderOneConfirm) {
  declare(1);
  declare(2);
  declare(3, false);
  const auto batch = publish({"a", "b"}, {1, 2, 3});
  EXPECT_EQ(confirm_of(batch), nullptr);
  run_iteration();
  ASSERT_NE(confirm_of(batch), nullptr);
  EXPECT_EQ(output->confirms.size(), 1u);
  // The confirm reports the weakest durability among the target queues.
  EXPECT_EQ(confirm_of(batch)->durability(), v1::DURABILITY_TRANSIENT);
  for (std::uint64_t queue = 1; queue <= 3; ++queue) {
    EXPECT_EQ(status(queue).ready(), 2u);
    EXPECT_EQ(status(queue).bytes(), 2u);
  }
}

TEST_F(PublishSemantics, S04_EachQueueGetsItsOwnMessagesOfTheBatch) {
  declare(1);
  declare(2);
  v1::ShardPublish message = publish_of({"a", "b", "c", "d"}, {});
  message.set_batch_id(77);
  auto* one = message.add_targets();
  one->set_queue_id(1);
  one->add_messages(0);
  one->add_messages(2);
  one->add_messages(3);
  auto* two = message.add_targets();
  two->set_queue_id(2);
  two->add_messages(1);
  center->on_publish(kRouter, message, joined({"a", "b", "c", "d"}));
  subscribe(1, 1);
  subscribe(2, 2);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a", "c", "d"}));
  EXPECT_EQ(take_bodies(2), (Bodies{"b"}));
  open();
  EXPECT_EQ(status(1).ready(), 3u);
  EXPECT_EQ(status(2).ready(), 1u);
}

TEST_F(PublishSemantics, S05_APublishToAQueueThatWasDeletedIsConfirmed) {
  declare(1);
  declare(2);
  center->remove_queue(QueueId{1});
  const auto alone = publish({"a"}, {1});
  ASSERT_NE(confirm_of(alone), nullptr);
  EXPECT_FALSE(confirm_of(alone)->has_error());
  const auto both = publish({"a"}, {1, 2});
  run_iteration();
  ASSERT_NE(confirm_of(both), nullptr);
  EXPECT_FALSE(confirm_of(both)->has_error());
  EXPECT_EQ(status(2).ready(), 1u);
}

// ---- Semantics rules 6 and 7: order, exactly once

TEST_F(PublishSemantics, S07_ResendIsConfirmedButNotEnqueuedTwice) {
  declare(1);
  publish_as("p", 1, {"a", "b"}, 1);
  run_iteration();
  const auto again = publish_as("p", 1, {"a", "b"}, 1);
  ASSERT_NE(confirm_of(again), nullptr);
  EXPECT_FALSE(confirm_of(again)->has_error());
  EXPECT_EQ(status(1).ready(), 2u);
}

TEST_F(PublishSemantics, S07_ADuplicateWaitsUntilTheOriginalIsDurable) {
  declare(1);
  disk.commit_on_flush = false;
  const auto first = publish_as("p", 1, {"a"}, 1);
  const auto again = publish_as("p", 1, {"a"}, 1, 2);
  run_iteration();
  EXPECT_EQ(confirm_of(again), nullptr);
  disk.commit();
  run_iteration();
  EXPECT_NE(confirm_of(first), nullptr);
  EXPECT_NE(confirm_of(again), nullptr);
  EXPECT_EQ(status(1).ready(), 1u);
}

TEST_F(PublishSemantics, S07_PartlyResentBatchEnqueuesOnlyNewMessagesInOrder) {
  declare(1);
  publish_as("p", 1, {"m1", "m2"}, 1);
  run_iteration();
  publish_as("p", 1, numbered(5), 1);
  run_iteration();
  subscribe(1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), numbered(5));
}

TEST_F(PublishSemantics, S07_DeduplicatesAcrossRestartsWithAndWithoutACheckpoint) {
  declare(1);
  for (int round = 0; round < 2; ++round) {
    publish_as("p", 1, numbered(3), 1, 1 + round);
    run_iteration();
    open();
    const auto again = publish_as("p", 1, numbered(4), 1, 5);
    run_iteration();
    ASSERT_NE(confirm_of(again), nullptr);
    EXPECT_FALSE(confirm_of(again)->has_error());
    EXPECT_EQ(status(1).ready(), 4u);
    bool done = false;
    center->begin_shutdown([&] { done = true; });
    run_until_idle();
    ASSERT_TRUE(done);
    open();
    EXPECT_EQ(status(1).ready(), 4u);
  }
}

TEST_F(PublishSemantics, S07_UncommittedPublishCanBeResentAfterRestart) {
  declare(1);
  publish_as("p", 1, {"a"}, 1);
  run_iteration();
  disk.commit_on_flush = false;
  publish_as("p", 2, {"b"}, 1);
  center->begin_shutdown([] {});
  // The shutdown writes a checkpoint while "b" is still uncommitted.
  for (int i = 0; i < 10; ++i) run_iteration();
  open();
  disk.commit_on_flush = true;
  EXPECT_EQ(status(1).ready(), 1u);
  publish_as("p", 2, {"b"}, 1);
  run_iteration();
  EXPECT_EQ(status(1).ready(), 2u);
}

TEST_F(PublishSemantics, S07_AnOlderSessionOfAProducerIsRefused) {
  declare(1);
  publish_as("p", 1, {"a"}, 1, 2);
  const auto old = publish_as("p", 2, {"b"}, 1, 1);
  ASSERT_NE(confirm_of(old), nullptr);
  EXPECT_EQ(confirm_of(old)->error().code(), static_cast<std::uint32_t>(Code::kStaleEpoch));
  run_iteration();
  EXPECT_EQ(status(1).ready(), 1u);
  EXPECT_FALSE(confirm_of(publish_as("p", 1, {"a"}, 1, 3)) == nullptr);
}

TEST_F(PublishSemantics, S06_ATransientQueueDropsDuplicatesToo) {
  declare(1, false);
  publish_as("p", 1, {"a", "b"}, 1);
  publish_as("p", 2, {"b", "c"}, 1, 2);
  subscribe(1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a", "b", "c"}));
}

}  // namespace
}  // namespace segue::node
