// Tests retry backoff, which delays the redelivery of requeued messages.
#include "node/queues/queue_settings.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

using std::chrono::milliseconds;
using Bodies = std::vector<std::string>;

class Retries : public MemoryDataCenterTest {
 protected:
  void declare_with(std::uint64_t id, const std::map<std::string, std::int64_t>& numbers,
                    bool durable = true) {
    v1::QueueDefinition definition = define(id, durable);
    for (const auto& [name, value] : numbers) {
      (*definition.mutable_arguments())[name].set_int_value(value);
    }
    definitions.back() = definition;
    center->add_queue(definition);
  }
  void requeue(std::uint64_t consumer, std::uint64_t number, std::uint64_t delay_ms = 0) {
    settle(consumer, number, number, v1::OUTCOME_REQUEUE, 0, kRouter, delay_ms);
    run_until_idle();
  }
  /// Waits for a delivery. Returns the number of 100 ms ticks it took, and its delivery number.
  std::pair<int, std::uint64_t> wait_for_next(std::uint64_t consumer) {
    for (int steps = 0; steps < 1000; ++steps) {
      run_until_idle();
      const auto messages = take(consumer);
      if (!messages.empty()) return {steps, messages.back().number};
      tick();
    }
    return {-1, 0};
  }
};

TEST(RetryBackoff, GrowsByFactorUpToMax) {
  RetryBackoff retry;
  EXPECT_FALSE(retry.any());
  retry = {100, 1000, 3};
  EXPECT_EQ(retry.backoff_ms(0), 100);
  EXPECT_EQ(retry.backoff_ms(1), 300);
  EXPECT_EQ(retry.backoff_ms(2), 900);
  EXPECT_EQ(retry.backoff_ms(3), 1000);
  EXPECT_EQ(retry.backoff_ms(4'000'000'000), 1000);
  retry = {100, kMaxExpirationMs, 1};
  EXPECT_EQ(retry.backoff_ms(4'000'000'000), 100);
  retry = {kMaxExpirationMs, kMaxExpirationMs, 100};
  EXPECT_EQ(retry.backoff_ms(50), kMaxExpirationMs);
  retry = {500, 200, 2};
  EXPECT_EQ(retry.backoff_ms(0), 200);
}

TEST_F(Retries, BackoffGrowsWithEachRequeue) {
  for (const bool durable : {true, false}) {
    const std::uint64_t queue = durable ? 1 : 2;
    declare_with(queue, {{"x-retry-delay", 200}, {"x-retry-factor", 2}, {"x-retry-delay-max", 500}},
                 durable);
    subscribe(queue, queue);
    publish({"m"}, {queue});
    auto next = wait_for_next(queue);
    EXPECT_EQ(next.first, 0);
    for (const int steps : {2, 4, 5, 5}) {
      requeue(queue, next.second);
      EXPECT_EQ(status(queue).delayed(), 1u);
      EXPECT_EQ(status(queue).ready() + status(queue).unacked(), 0u);
      next = wait_for_next(queue);
      EXPECT_EQ(next.first, steps);
      EXPECT_EQ(status(queue).delayed(), 0u);
    }
    settle(queue, next.second, next.second);
    run_until_idle();
    EXPECT_EQ(status(queue).unacked(), 0u);
  }
}

TEST_F(Retries, BackoffKeepsPositionAndDoesNotBlockOthers) {
  declare_with(1, {{"x-retry-delay", 300}});
  publish({"a", "b", "c", "d"}, {1});
  run_until_idle();
  subscribe(1, 1, Terms{.prefetch = 1});
  run_until_idle();
  auto first = take(1);
  ASSERT_EQ(first.size(), 1u);
  requeue(1, first[0].number);
  auto second = take(1);
  ASSERT_EQ(second.size(), 1u);
  EXPECT_EQ(second[0].body, "b");
  for (int i = 0; i < 4; ++i) tick();
  settle(1, second[0].number, second[0].number);
  run_until_idle();
  const auto third = take(1);
  ASSERT_EQ(third.size(), 1u);
  EXPECT_EQ(third[0].body, "a");
  EXPECT_TRUE(third[0].redelivered);
  EXPECT_EQ(third[0].delivery_count, 1u);
}

TEST_F(Retries, RequeueCanSpecifyDelay) {
  declare(1);
  declare_with(2, {{"x-retry-delay", 60'000}});
  for (const std::uint64_t queue : {1, 2}) {
    subscribe(queue, queue);
    publish({"m"}, {queue});
    auto next = wait_for_next(queue);
    requeue(queue, next.second, 400);
    next = wait_for_next(queue);
    EXPECT_EQ(next.first, 4);
    settle(queue, next.second, next.second, v1::OUTCOME_RELEASE);
    EXPECT_EQ(wait_for_next(queue).first, 0);
  }
}

TEST_F(Retries, BackoffAfterConsumerLossSurvivesRestart) {
  declare_with(1, {{"x-retry-delay", 60'000}});
  publish({"a", "b"}, {1});
  subscribe(1, 1);
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Bodies{"a", "b"}));
  unsubscribe(1, true);
  run_until_idle();
  EXPECT_EQ(status(1).delayed(), 2u);
  EXPECT_EQ(status(1).ready(), 0u);
  // Recover first from the log, then from successive checkpoints.
  for (int incarnation = 0; incarnation < 4; ++incarnation) {
    if (incarnation == 0) {
      open();
    } else {
      reopen();
    }
    run_until_idle();
    EXPECT_EQ(status(1).delayed(), 2u);
    EXPECT_EQ(status(1).ready(), 0u);
    EXPECT_EQ(drain(), Bodies{});
    tick(milliseconds(10'000));
  }
  tick(milliseconds(20'000));
  run_until_idle();
  EXPECT_EQ(status(1).delayed(), 0u);
  EXPECT_EQ(status(1).ready(), 2u);
  EXPECT_EQ(drain(), (Bodies{"a", "b"}));
  reopen();
  EXPECT_EQ(status(1).ready() + status(1).delayed(), 0u);
}

TEST_F(Retries, RecoveredBackoffEndsAheadOfOrBehindCursor) {
  for (const bool passed : {false, true}) {
    const std::uint64_t queue = passed ? 2 : 1;
    declare_with(queue, {});
    publish({"a", "b", "c", "d"}, {queue});
    subscribe(1, queue, Terms{.prefetch = 2});
    run_until_idle();
    const auto taken = take(1);
    ASSERT_EQ(taken.size(), 2u);
    requeue(1, taken[0].number, 1'000'000);
    requeue(1, taken[1].number, 5'000);
    unsubscribe(1, true);
    reopen();
    EXPECT_EQ(status(queue).delayed(), 2u);
    EXPECT_EQ(status(queue).ready(), 2u);
    if (passed) {
      EXPECT_EQ(drain(queue), (Bodies{"c", "d"}));
    }
    tick(milliseconds(5'000));
    EXPECT_EQ(status(queue).delayed(), 1u);
    subscribe(1, queue);
    run_until_idle();
    const auto messages = take(1);
    ASSERT_EQ(messages.size(), passed ? 1u : 3u);
    EXPECT_EQ(messages[0].body, "b");
    EXPECT_TRUE(messages[0].redelivered);
    EXPECT_EQ(messages[0].delivery_count, 1u);
    settle(1, messages[0].number, messages.back().number);
    run_until_idle();
    unsubscribe(1, true);
    reopen();
    EXPECT_EQ(status(queue).ready(), 0u);
    EXPECT_EQ(status(queue).delayed(), 1u);
    tick(milliseconds(1'000'000));
    EXPECT_EQ(drain(queue), Bodies{"a"});
  }
}

TEST_F(Retries, DiskReadsSkipMessagesInBackoff) {
  declare(1);
  subscribe(1, 1, Terms{.prefetch = 3000});
  const std::string padding(1000, 'x');
  for (int i = 0; i < 30; ++i) {
    Bodies bodies;
    for (int n = 0; n < 100; ++n) bodies.push_back(std::to_string(i * 100 + n) + " " + padding);
    publish(bodies, {1});
    run_until_idle();
  }
  const auto taken = take(1);
  ASSERT_EQ(taken.size(), 3000u);
  // Give a third of the messages a long backoff and another third a shorter one.
  for (const SeenMessage& message : taken) {
    if (message.number % 3 == 0) continue;
    settle(1, message.number, message.number, v1::OUTCOME_REQUEUE, 0, kRouter,
           message.number % 3 == 1 ? 100'000 : 1'000'000);
  }
  run_until_idle();
  unsubscribe(1, true);
  reopen();
  EXPECT_EQ(status(1).ready(), 1000u);
  EXPECT_EQ(status(1).delayed(), 2000u);
  std::vector<int> seen;
  const auto read = [&] {
    seen.clear();
    for (const std::string& body : drain()) seen.push_back(std::stoi(body));
    return seen.size();
  };
  ASSERT_EQ(read(), 1000u);
  for (int i = 0; i < 1000; ++i) ASSERT_EQ(seen[static_cast<std::size_t>(i)], 3 * i + 2);
  tick(milliseconds(100'000));
  ASSERT_EQ(read(), 1000u);
  for (int i = 0; i < 1000; ++i) ASSERT_EQ(seen[static_cast<std::size_t>(i)], 3 * i);
  tick(milliseconds(1'000'000));
  ASSERT_EQ(read(), 1000u);
  for (int i = 0; i < 1000; ++i) ASSERT_EQ(seen[static_cast<std::size_t>(i)], 3 * i + 1);
}

TEST_F(Retries, DeliveryLimitStillApplies) {
  declare_with(1, {{"x-retry-delay", 100}, {"x-delivery-limit", 1}});
  publish({"m"}, {1});
  subscribe(1, 1);
  auto next = wait_for_next(1);
  requeue(1, next.second);
  next = wait_for_next(1);
  EXPECT_EQ(next.first, 1);
  requeue(1, next.second);
  EXPECT_EQ(status(1).delayed() + status(1).ready() + status(1).unacked(), 0u);
}

TEST_F(Retries, PurgeRemovesMessagesInBackoff) {
  for (const bool restarted : {false, true}) {
    if (!restarted) declare_with(1, {{"x-retry-delay", 3'600'000}});
    publish({"a", "b"}, {1});
    subscribe(1, 1);
    run_until_idle();
    EXPECT_EQ(take_bodies(1), (Bodies{"a", "b"}));
    unsubscribe(1, true);
    run_until_idle();
    if (restarted) reopen();
    EXPECT_EQ(status(1).delayed(), 2u);
    EXPECT_EQ(purge(1).reply.purged(), 2u);
    EXPECT_EQ(status(1).delayed() + status(1).ready(), 0u);
    reopen();
    EXPECT_EQ(status(1).delayed() + status(1).ready(), 0u);
  }
}

TEST_F(Retries, ABackoffEndsWithoutATick) {
  declare_with(1, {{"x-retry-delay", 30}});
  publish({"m"}, {1});
  subscribe(1, 1);
  requeue(1, wait_for_next(1).second);
  run_until_idle();
  const Duration left = center->next_timer_in().value_or(Duration::max());
  ASSERT_LT(left, milliseconds(35));
  clock.advance(left);
  run_iteration();
  EXPECT_EQ(take(1).size(), 1u);
  EXPECT_EQ(center->next_timer_in(), std::nullopt);
}

TEST_F(Retries, QueueDeletionRemovesMessagesInBackoff) {
  declare_with(1, {{"x-retry-delay", 500}});
  publish({"m"}, {1});
  subscribe(1, 1);
  requeue(1, wait_for_next(1).second);
  center->remove_queue(QueueId{1});
  for (int i = 0; i < 10; ++i) tick();
  EXPECT_EQ(center->state().ready(), 0u);
}

}  // namespace
}  // namespace segue::node
