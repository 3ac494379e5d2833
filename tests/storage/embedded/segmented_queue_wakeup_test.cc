// Tests for lost wake-ups. No timer fires during these tests, so a lost wake-up blocks a thread
// until the test's deadline.

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "storage/embedded/queue_signal.h"
#include "tests/fakes/eventually.h"
#include "tests/storage/embedded/embedded_fixture.h"

namespace segue::storage {
namespace {

constexpr std::chrono::seconds kWakeupDeadline{30};

TEST(QueueSignal, PassesAnUnhandledWakeupToTheDriver) {
  QueueSignal signal;
  {
    const QueueSignal::Caller caller(signal);
    // `caller` is destroyed without waiting on the signal, so the notification must pass to the
    // background thread (the driver).
    signal.notify();
  }
  const auto begin = std::chrono::steady_clock::now();
  signal.driver().wait(kWakeupDeadline);
  EXPECT_LT(std::chrono::steady_clock::now() - begin, kWakeupDeadline);
}

class SegmentedQueueWakeup : public ::testing::TestWithParam<Durability> {
 protected:
  void SetUp() override {
    SegmentedQueueOptions options = small_queue(GetParam());
    options.interval = std::chrono::hours(1);
    options.log_bytes = 1ull << 30;  // automatic checkpoints would cause extra wake-ups
    SegmentedQueueOpener::Parts parts;
    parts.files = &files_;
    parts.wal_file_bytes = 8 << 20;
    parts.wal_reserve_bytes = 8 << 10;
    parts.tick_interval = std::chrono::hours(1);
    auto opened = SegmentedQueueOpener::open(options, std::move(parts));
    ASSERT_TRUE(opened.is_ok()) << opened.status().to_string();
    queue_ = std::move(*opened);
  }

  /// Runs `work` on `count` threads and expects all of them to finish without a timer waking them.
  template <typename Work>
  void expect_finishes(int count, Work work) {
    std::atomic<int> finished{0};
    std::vector<std::jthread> threads;
    for (int i = 0; i < count; ++i) {
      threads.emplace_back([&] {
        work();
        ++finished;
      });
    }
    if (eventually([&] { return finished == count; }, kWakeupDeadline)) return;
    ADD_FAILURE() << "a call was never woken";
    // Unblock the threads so that they can be joined.
    EXPECT_TRUE(eventually([&] {
      SegmentedQueueOpener::tick(*queue_);
      return finished == count;
    }));
  }

  FaultyFileSystem files_;
  std::unique_ptr<SegmentedQueue> queue_;
};

/// A writing thread may leave its WAL flush to the next thread that calls the queue. That thread
/// may be a reader with nothing to commit, and the writer must still be woken.
TEST_P(SegmentedQueueWakeup, AReaderWakesTheWriterWhoseRecordItFlushed) {
  std::atomic<bool> reading{false};
  const std::jthread reader([&](const std::stop_token& stop) {
    std::string message;
    while (!stop.stop_requested() && queue_->peek(message).is_ok()) reading = true;
  });
  ASSERT_TRUE(eventually([&] { return reading.load(); }));
  expect_finishes(1, [&] {
    for (int i = 0; i < 200; ++i) ASSERT_TRUE(queue_->offer("message").is_ok());
  });
}

/// Messages larger than the memory budget make every offer and poll wait for the disk.
TEST_P(SegmentedQueueWakeup, FlushesLoadsAndSyncsWakeTheirCallers) {
  constexpr int kThreads = 4;
  constexpr int kMessagesPerThread = 10;
  const std::string large(80 << 10, 'x');
  expect_finishes(kThreads, [&] {
    for (int i = 0; i < kMessagesPerThread; ++i) ASSERT_TRUE(queue_->offer(large).is_ok());
  });
  expect_finishes(kThreads, [&] {
    std::string message;
    for (int i = 0; i < kMessagesPerThread; ++i) ASSERT_TRUE(queue_->poll(message).is_ok());
    ASSERT_TRUE(queue_->sync().is_ok());
  });
  EXPECT_TRUE(queue_->empty());
}

INSTANTIATE_TEST_SUITE_P(Durabilities, SegmentedQueueWakeup,
                         ::testing::Values(Durability::kNone, Durability::kInterval,
                                           Durability::kEveryCall),
                         durability_name);

}  // namespace
}  // namespace segue::storage
