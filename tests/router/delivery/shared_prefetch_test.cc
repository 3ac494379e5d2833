#include "router/delivery/shared_prefetch.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <random>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue::router {
namespace {

/// Runs a SharedPrefetch between model queues and a model client, in steps of one millisecond.
class SharedPrefetchTest : public ::testing::Test, private SharedPrefetch::Output {
 protected:
  struct ModelQueue {
    std::uint64_t consumer = 0;
    std::uint64_t ready = 0;
    int latency = 1;  // the queue answers in every step that is a multiple of this; 0 is never
    std::uint64_t window = 0;
    std::uint64_t unacked = 0;
    std::uint64_t last_tag = 0;
    int barriers = 0;
  };

  /// Adds a consumer with a source for each backlog. Sources are numbered from 0.
  void consume(const std::vector<std::uint64_t>& backlogs, std::uint32_t limit = 0) {
    const std::uint64_t consumer = queues.size();
    shared.set_consumer(ConsumerId(consumer), limit, false);
    for (const std::uint64_t ready : backlogs) {
      queues.push_back({consumer, ready});
      shared.add_source(ConsumerId(consumer), ConsumerId(queues.size() - 1), 0, true);
    }
  }

  void run(int steps = 1) {
    for (; steps > 0; --steps) {
      shared.serve();
      time.now += std::chrono::milliseconds(1);
      ++step_;
      for (std::uint64_t id = 0; id < queues.size(); ++id) {
        if (queues[id].latency > 0 && step_ % queues[id].latency == 0) answer(id);
      }
      shared.review();
    }
  }

  void ack(std::size_t position = 0) {
    const std::uint64_t id = held.at(position);
    held.erase(held.begin() + static_cast<std::ptrdiff_t>(position));
    shared.on_settled(ConsumerId(id), 1);
    shared.serve();
    --queues[id].unacked;
  }

  /// Finishes `count` jobs of `job_steps` each, and returns their number by source.
  std::vector<int> work(int count, int job_steps) {
    std::vector<int> done(queues.size());
    for (int waited = 0; count > 0 && waited < 1000; ++waited) {
      if (held.empty()) {
        run();
        continue;
      }
      run(job_steps);
      ++done[held.front()];
      ack();
      --count;
      waited = 0;
    }
    EXPECT_EQ(count, 0) << "the deliveries have stopped";
    return done;
  }

  static constexpr std::uint64_t kBacklog = 100000;
  LoopTime time{};
  SharedPrefetch shared{*this, time};
  std::vector<ModelQueue> queues;
  std::deque<std::uint64_t> held;  // the source of each unsettled delivery
  std::size_t most_held = 0;
  std::uint64_t returned = 0;
  int window_changes = 0;

 private:
  void answer(std::uint64_t id) {
    ModelQueue& queue = queues[id];
    const int barriers = std::exchange(queue.barriers, 0);
    const auto count = static_cast<std::uint32_t>(
        std::min(queue.ready, queue.window - std::min(queue.window, queue.unacked)));
    if (count > 0) {
      v1::DeliveryBatch batch;
      batch.mutable_messages()->add_headers();
      for (std::uint32_t i = 0; i < count; ++i) batch.mutable_messages()->add_sizes(1);
      queue.ready -= count;
      queue.unacked += count;
      queue.last_tag += count;
      shared.on_delivery({ConsumerId(id), queue.last_tag - count + 1, count,
                          batch.SerializeAsString(), SharedBytes::from(std::string(count, 'x'))},
                         queue.ready > 0);
      shared.serve();
    }
    for (int i = 0; i < barriers; ++i) shared.on_barrier(ConsumerId(id));
  }

  void write(SharedPrefetch::Batch& batch) override {
    EXPECT_EQ(batch.bodies.size(), batch.count);
    held.insert(held.end(), batch.count, batch.source.value);
    most_held = std::max(most_held, held.size());
  }
  void release(const SharedPrefetch::Batch& batch) override {
    ModelQueue& queue = queues[batch.source.value];
    EXPECT_EQ(queue.window, 0u) << "the source would get the messages again";
    queue.unacked -= batch.count;
    queue.ready += batch.count;
    returned += batch.count;
  }
  void set_window(ConsumerId source, std::uint64_t window) override {
    queues[source.value].window = window;
    ++window_changes;
  }
  void send_barrier(ConsumerId source) override { ++queues[source.value].barriers; }

  int step_ = 0;
};

class SharedPrefetchShareTest : public SharedPrefetchTest,
                                public ::testing::WithParamInterface<std::tuple<int, int>> {
 protected:
  std::uint32_t limit() const { return static_cast<std::uint32_t>(std::get<0>(GetParam())); }
  int job_steps() const { return std::get<1>(GetParam()); }
};

TEST_P(SharedPrefetchShareTest, QueuesGetEqualSharesWhateverTheirLatency) {
  shared.set_limit(limit());
  for (int latency = 1; latency <= 6; ++latency) {
    consume({kBacklog});
    queues.back().latency = 3 * latency;
    run(20);
  }
  for (const int done : work(600, job_steps())) EXPECT_NEAR(done, 100, 20);
  EXPECT_EQ(most_held, limit());
  EXPECT_EQ(returned, 0u);
}

TEST_P(SharedPrefetchShareTest, PartitionsDivideTheShareOfTheirQueue) {
  shared.set_limit(limit());
  consume({kBacklog});
  consume({kBacklog, 0, kBacklog, 0, 0, kBacklog});
  const std::vector<int> done = work(600, job_steps());
  EXPECT_NEAR(done[0], 300, 50);
  for (const std::size_t partition : {1, 3, 6}) EXPECT_NEAR(done[partition], 100, 25);
  EXPECT_LE(most_held, limit());
}

INSTANTIATE_TEST_SUITE_P(LimitsAndJobs, SharedPrefetchShareTest,
                         ::testing::Combine(::testing::Values(1, 2, 8, 50),
                                            ::testing::Values(0, 1, 30)));

TEST_F(SharedPrefetchTest, AConsumersOwnLimitLeavesTheRoomToOthers) {
  shared.set_limit(10);
  consume({kBacklog, kBacklog}, 3);
  consume({kBacklog});
  run(5);
  EXPECT_EQ(std::ranges::count(held, 2u), 7);
  EXPECT_EQ(held.size(), 10u);
}

TEST_F(SharedPrefetchTest, ASingleSourceKeepsItsWindow) {
  shared.set_limit(10);
  consume({500});
  work(500, 1);
  EXPECT_EQ(window_changes, 1);
}

TEST_F(SharedPrefetchTest, AMessageOfAnIdleSourceIsWrittenAtOnce) {
  shared.set_limit(1);
  for (int i = 0; i < 20; ++i) consume({0});
  run(12);  // too few to try the sources one by one
  EXPECT_FALSE(shared.needs_review());
  queues[17].ready = 1;
  run();
  EXPECT_EQ(held, std::deque<std::uint64_t>{17});
}

TEST_F(SharedPrefetchTest, ABusyClientReturnsAMessageOnceAndItsSourceIsNext) {
  shared.set_limit(1);
  consume({kBacklog});
  consume({0});
  work(10, 20);
  run(20);
  queues[1].ready = 1;
  run();
  EXPECT_EQ(queues[1].ready, 1u);
  run(500);
  EXPECT_EQ(returned, 1u);
  ack();
  run();
  EXPECT_EQ(held, std::deque<std::uint64_t>{1});
}

TEST_F(SharedPrefetchTest, AMessageThatWaitedDuringAPauseOfTheRouterIsReturned) {
  shared.set_limit(1);
  consume({0});
  consume({0});
  run(20);
  queues[0].ready = queues[1].ready = 1;
  run();
  ASSERT_EQ(held, std::deque<std::uint64_t>{0});
  ASSERT_EQ(queues[1].unacked, 1u);
  time.wall_ms += 5000;
  ack();
  EXPECT_TRUE(held.empty());
  EXPECT_EQ(returned, 1u);
  run(5);
  EXPECT_EQ(held, std::deque<std::uint64_t>{1});
}

TEST_F(SharedPrefetchTest, AQueueThatWasIdleDoesNotMakeUpForThatTime) {
  shared.set_limit(4);
  consume({kBacklog});
  consume({0});
  work(1000, 1);
  queues[1].ready = kBacklog;
  for (const int done : work(100, 1)) EXPECT_NEAR(done, 50, 5);
}

TEST_F(SharedPrefetchTest, TheFirstDeliveryComesFromTheFirstSourceWithAMessage) {
  shared.set_consumer(ConsumerId(0), 0, false);
  shared.start_in_order(ConsumerId(0));
  consume({0, 0, 0, 5, 5, 5});
  queues[3].latency = 30;
  run(100);
  ASSERT_EQ(held.size(), 15u);
  EXPECT_EQ(held.front(), 3u);
}

TEST_F(SharedPrefetchTest, AFrozenNodeDoesNotKeepTheRoom) {
  shared.set_limit(1);
  consume({kBacklog});
  consume({kBacklog});
  queues[0].latency = 0;
  EXPECT_EQ(work(50, 0), (std::vector{0, 50}));
}

TEST_F(SharedPrefetchTest, LostAndRemovedSourcesFreeTheirRoom) {
  shared.set_limit(2);
  consume({2});
  run();
  consume({2});
  consume({0});
  shared.on_lost(ConsumerId(0));
  run(10);
  EXPECT_EQ(held, (std::deque<std::uint64_t>{0, 0, 1, 1}));
  queues[2].ready = 2;
  shared.remove_source(ConsumerId(1));
  run(10);
  EXPECT_EQ(held.size(), 6u);
}

TEST_F(SharedPrefetchTest, APausedConsumerReturnsWhatIsOnItsWay) {
  consume({5}, 10);
  shared.serve();
  shared.set_consumer(ConsumerId(0), 10, /*paused=*/true);
  queues[0] = {0, 4, 1, 10, 1, 1, 0};
  shared.on_delivery({ConsumerId(0), 1, 1, "", {}}, false);
  run(20);
  EXPECT_TRUE(held.empty());
  shared.set_consumer(ConsumerId(0), 10, /*paused=*/false);
  run();
  EXPECT_EQ(held.size(), 5u);
}

TEST_F(SharedPrefetchTest, RandomEventsNeitherExceedALimitNorStrandAMessage) {
  std::mt19937_64 random(7);
  std::uint64_t limit = 3;
  shared.set_limit(3);
  consume({0});
  consume({0, 0, 0, 0}, 2);
  consume({0, 0});
  for (int i = 0; i < 50000; ++i) {
    const std::size_t before = held.size();
    const std::uint64_t action = random() % 100;
    if (action < 3) queues[random() % queues.size()].ready += 1 + random() % 20;
    if (action == 3) queues[random() % queues.size()].ready = 0;  // taken by another worker
    if (action == 4) queues[random() % queues.size()].latency = static_cast<int>(1 + random() % 20);
    if (action == 5) shared.set_limit(static_cast<std::uint32_t>(limit = 1 + random() % 12));
    if (action > 50 && !held.empty()) ack(random() % held.size());
    run();
    ASSERT_LE(held.size(), std::max<std::size_t>(limit, before));
    ASSERT_LE(std::ranges::count_if(held, [&](auto id) { return queues[id].consumer == 1; }), 2);
  }
  std::uint64_t left = 0;
  for (const ModelQueue& queue : queues) left += queue.ready + queue.unacked;
  work(static_cast<int>(left), 0);
  run(200);
  EXPECT_FALSE(shared.needs_review());
}

}  // namespace
}  // namespace segue::router
