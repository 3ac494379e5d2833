// Tests that large headers and many retry backoffs are handled in several loop iterations.
#include <functional>

#include "node/base/incremental_task_queue.h"
#include "node/queues/scan_budget.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

class LargeHeaders : public MemoryDataCenterTest {
 protected:
  static constexpr std::size_t kHeaderBytes = 64 << 10;
  static constexpr std::size_t kScannedPerIteration = ScanBudget::kBytes / kHeaderBytes;
  static constexpr std::size_t kLargeMessages = 10 * kScannedPerIteration;

  /// Publishes a batch to queue 1, whose messages have `key` as their group and filter value.
  void publish_large(const std::string& key, std::size_t count, std::int64_t delay_ms = 0) {
    const std::vector<std::string> bodies(count, key);
    v1::ShardPublish message = publish_of(bodies, {1});
    v1::MessageBatch batch;
    EXPECT_TRUE(batch.ParseFromString(message.batch()));
    v1::Properties& properties = *batch.mutable_headers(0)->mutable_properties();
    properties.set_group_id(key);
    properties.set_delay_ms(delay_ms);
    (*properties.mutable_headers())["x-stream-filter-value"].set_string_value(key);
    (*properties.mutable_headers())["padding"].set_string_value(std::string(kHeaderBytes, 'x'));
    message.set_batch(batch.SerializeAsString());
    message.set_batch_id(++last_batch);
    center->on_publish(kRouter, message, joined(bodies));
  }
  void declare_with_groups() {
    v1::QueueDefinition definition = define(1);
    (*definition.mutable_arguments())["x-message-groups"].set_bool_value(true);
    center->add_queue(definition);
  }
  /// Runs loop iterations until `is_done`, and returns their number. Fails if the node goes idle.
  std::size_t iterations_until(const std::function<bool()>& is_done) {
    std::size_t iterations = 0;
    for (; !is_done() && center->has_pending_work() && iterations < 1000; ++iterations)
      run_iteration();
    EXPECT_TRUE(is_done());
    return iterations;
  }
};

TEST_F(LargeHeaders, StreamFilterSkipsThemInSteps) {
  v1::QueueDefinition definition = define(1);
  (*definition.mutable_arguments())["x-queue-type"].set_string_value("stream");
  center->add_queue(definition);
  publish_large("other", kLargeMessages);
  publish_large("wanted", 1);
  run_until_idle();
  v1::ConsumerCommand command;
  command.set_consumer(1);
  command.mutable_subscribe()->set_queue_id(1);
  command.mutable_subscribe()->mutable_stream()->set_offset(0);
  command.mutable_subscribe()->mutable_stream()->add_filters("wanted");
  center->on_consumer_command(kRouter, command);
  EXPECT_GE(iterations_until([&] { return !output->deliveries.empty(); }), 9u);
  EXPECT_EQ(take_bodies(1), std::vector<std::string>{"wanted"});
}

TEST_F(LargeHeaders, BusyGroupIsSkippedInSteps) {
  declare_with_groups();
  subscribe(1, 1, {.prefetch = 1});
  publish_large("busy", kLargeMessages);
  publish_large("free", 1);
  run_until_idle();
  ASSERT_EQ(take_bodies(1), std::vector<std::string>{"busy"});
  subscribe(2, 1);
  EXPECT_GE(iterations_until([&] { return !output->deliveries.empty(); }), 9u);
  EXPECT_EQ(take_bodies(2), std::vector<std::string>{"free"});
}

TEST_F(LargeHeaders, GetSkipsABusyGroupInSteps) {
  declare_with_groups();
  subscribe(1, 1, {.prefetch = 1});
  publish_large("busy", kLargeMessages);
  publish_large("free", 1);
  run_until_idle();
  v1::QueueRequest message;
  message.set_queue_id(1);
  message.mutable_get()->set_consumer(2);
  center->on_queue_request(kRouter, message);
  EXPECT_GE(iterations_until([&] { return !output->replies.empty(); }), 8u);
  EXPECT_EQ(output->replies.at(0).bodies, "free");
}

TEST_F(LargeHeaders, CountTowardsTheDeliveredBytes) {
  declare(1);
  for (std::size_t i = 0; i < kLargeMessages; ++i) publish_large(std::to_string(i), 1);
  run_until_idle();
  subscribe(1, 1);
  iterations_until([&] { return !output->deliveries.empty(); });
  const std::size_t first = take(1).size();
  EXPECT_LT(first, kLargeMessages / 2);
  run_until_idle();
  EXPECT_EQ(first + take(1).size(), kLargeMessages);
}

TEST_F(LargeHeaders, TakeMoreOfTheWindowIfTheRouterConvertsThem) {
  declare(1);
  publish_large("key", kLargeMessages);
  v1::ConsumerCommand command;
  command.set_consumer(1);
  command.mutable_subscribe()->set_queue_id(1);
  command.mutable_subscribe()->set_counts_headers(true);
  command.mutable_subscribe()->set_window_bytes(kLargeMessages * kHeaderBytes);
  center->on_consumer_command(kRouter, command);
  run_until_idle();
  const std::size_t in_flight = take(1).size();
  EXPECT_GT(in_flight, 0u);
  EXPECT_LE(in_flight, kLargeMessages / 16);
}

TEST_F(LargeHeaders, CountOncePerFrameTowardsTheWindowOfANativeConsumer) {
  constexpr std::size_t kWindowHeaders = 4;
  constexpr std::size_t kSharing = 10;
  declare(1);
  for (std::size_t i = 0; i < 5 * kWindowHeaders; ++i) publish_large(std::to_string(i), kSharing);
  v1::ConsumerCommand command;
  command.set_consumer(1);
  command.mutable_subscribe()->set_queue_id(1);
  command.mutable_subscribe()->set_window_bytes(kWindowHeaders * kHeaderBytes);
  center->on_consumer_command(kRouter, command);
  run_until_idle();
  const std::size_t in_flight = take(1).size();
  // A batch can span two frames, each of which carries the header.
  EXPECT_GE(in_flight, kWindowHeaders / 2 * kSharing);
  EXPECT_LE(in_flight, (kWindowHeaders + 1) * kSharing);
}

TEST_F(LargeHeaders, BecomeDueInSteps) {
  declare(1);
  for (std::size_t i = 0; i < kLargeMessages; ++i) publish_large(std::to_string(i), 1, 10'000);
  run_until_idle();
  tick(std::chrono::seconds(11));
  EXPECT_LT(status(1).ready(), kLargeMessages);
  run_until_idle();
  EXPECT_EQ(status(1).ready(), kLargeMessages);
}

class ManyBackoffs : public MemoryDataCenterTest {
 protected:
  static constexpr std::size_t kSteps = 4;
  static constexpr std::uint64_t kBackoffs = kSteps * IncrementalTaskQueue::kRangesPerIteration;
  static constexpr std::uint64_t kBackoffMs = 60'000;

  /// Gives each message of queue 1 a retry time that differs from its neighbors'.
  ManyBackoffs() {
    declare(1);
    subscribe(1, 1);
    publish(numbered(kBackoffs), {1});
    run_until_idle();
    for (std::uint64_t number = 1; number <= kBackoffs; ++number)
      settle(1, number, number, v1::OUTCOME_REQUEUE, 0, kRouter, kBackoffMs << number % 2);
    unsubscribe(1, /*requeue=*/true);
    run_until_idle();
  }
  std::size_t saved_backoffs() {
    v1::ShardState state;
    EXPECT_TRUE(state.ParseFromString(disk.checkpoint_state(ShardId{kShard})));
    std::size_t count = 0;
    for (const v1::QueueState& queue : state.queues()) count += queue.resting().size();
    return count;
  }
};

TEST_F(ManyBackoffs, AreCheckpointedInSteps) {
  bool is_done = false;
  center->begin_shutdown([&] { is_done = true; });
  for (std::size_t i = 0; i < kSteps; ++i) {
    ASSERT_TRUE(center->has_pending_work());
    run_iteration();
  }
  EXPECT_FALSE(is_done);
  run_until_idle();
  ASSERT_TRUE(is_done);
  EXPECT_EQ(saved_backoffs(), kBackoffs);
  open();
  EXPECT_EQ(status(1).delayed(), kBackoffs);
  publish({"new"}, {1});
  run_until_idle();
  EXPECT_EQ(drain(), std::vector<std::string>{"new"});
  tick(std::chrono::milliseconds(kBackoffMs + 100));
  run_until_idle();
  EXPECT_EQ(status(1).ready(), kBackoffs / 2);
  EXPECT_EQ(get(2, 1).bodies, "m2");
}

TEST_F(ManyBackoffs, ThatChangeDuringACheckpointSurviveACrash) {
  publish({"late"}, {1});
  run_until_idle();
  ASSERT_EQ(get(2, 1).bodies, "late");
  center->begin_shutdown([] {});
  run_iteration();
  settle(2, 1, 1, v1::OUTCOME_REQUEUE, 0, kRouter, 3 * kBackoffMs);
  run_until_idle();
  EXPECT_EQ(saved_backoffs(), kBackoffs + 1);
  open();
  EXPECT_EQ(status(1).delayed(), kBackoffs + 1);
  EXPECT_EQ(status(1).ready(), 0u);
}

TEST_F(ManyBackoffs, OfADeletedQueueAreFreedInSteps) {
  center->remove_queue(QueueId{1});
  for (std::size_t i = 0; i < kSteps; ++i) {
    ASSERT_TRUE(center->has_pending_work());
    run_iteration();
  }
  run_until_idle();
  EXPECT_FALSE(center->has_pending_work());
}

}  // namespace
}  // namespace segue::node
