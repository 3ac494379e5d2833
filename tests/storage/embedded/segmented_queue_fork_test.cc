// Uses a SegmentedQueue on both sides of fork().

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "segue/segmented_queue.h"
#include "storage/segment/segment_body_pool.h"
#include "tests/fakes/process.h"

namespace segue::storage {
namespace {

/// Runs `work` in a child process. The destructor waits for the child, and fails the test if one of
/// the child's expectations has failed.
class ForkedChild {
 public:
  explicit ForkedChild(const std::function<void()>& work) {
    std::fflush(stdout);
    pid_ = ::fork();
    if (pid_ != 0) return;
    ::alarm(60);  // ends a child that hangs
    work();
    std::fflush(stdout);
    ::_exit(::testing::Test::HasFailure() ? 1 : 0);
  }
  ~ForkedChild() {
    int status = -1;
    ::waitpid(pid_, &status, 0);
    EXPECT_EQ(status, 0) << "the child has failed";
  }

 private:
  pid_t pid_ = -1;
};

/// Lets one process wait for another.
class ProcessEvent {
 public:
  ProcessEvent() { EXPECT_EQ(::pipe(ends_.data()), 0); }
  ~ProcessEvent() {
    for (const int end : ends_) ::close(end);
  }
  void set() { EXPECT_EQ(::write(ends_[1], "x", 1), 1); }
  void wait() {
    pollfd readable{ends_[0], POLLIN, 0};
    EXPECT_EQ(::poll(&readable, 1, 60'000), 1);
  }

 private:
  std::array<int, 2> ends_{};
};

class SegmentedQueueFork : public ::testing::Test {
 protected:
  Result<std::unique_ptr<SegmentedQueue>> try_open(const std::string& name) {
    SegmentedQueueOptions options;
    options.directory = directory_.path() + "/" + name;
    return SegmentedQueue::open(options);
  }
  void open(const std::string& name = "parent") {
    auto opened = try_open(name);
    ASSERT_TRUE(opened.is_ok()) << opened.status().to_string();
    queue_ = std::move(*opened);
  }

  const TempDir directory_;
  std::unique_ptr<SegmentedQueue> queue_;
};

TEST_F(SegmentedQueueFork, EveryCallFailsInTheChildAndLeavesTheParentAlone) {
  ASSERT_NO_FATAL_FAILURE(open());
  ASSERT_TRUE(queue_->offer("before").is_ok());
  const auto batch = queue_->poll_unacked();
  ASSERT_TRUE(batch.is_ok());
  const auto use_inherited_queue = [&] {
    std::string message;
    const std::array<std::string_view, 1> messages = {"child"};
    for (const Status& status :
         {queue_->offer("child"), queue_->offer_batch(messages).status(),
          queue_->poll(message).status(), queue_->poll_batch(1).status(),
          queue_->peek(message).status(), queue_->poll_unacked().status(), queue_->ack(*batch),
          queue_->release(batch->first()), queue_->clear(), queue_->sync()}) {
      EXPECT_EQ(status.code(), Code::kNotAllowed);
      EXPECT_NE(status.message().find("after the fork"), std::string::npos) << status.message();
    }
    EXPECT_EQ(queue_->size(), 0u);
    EXPECT_EQ(queue_->stats().messages, 0u);
    EXPECT_TRUE(queue_->close().is_ok());
    queue_.reset();
    EXPECT_EQ(batch->front(), "before");
  };
  {
    // This thread makes it likely that some child inherits a locked mutex.
    const std::jthread busy([&](const std::stop_token& stop) {
      while (!stop.stop_requested()) (void)queue_->size();
    });
    for (int i = 0; i < 5 && !HasFailure(); ++i) const ForkedChild child(use_inherited_queue);
  }
  EXPECT_EQ(try_open("parent").status().code(), Code::kInvalidConfig);
  ASSERT_TRUE(queue_->offer("after").is_ok());
  ASSERT_TRUE(queue_->close().is_ok());
  ASSERT_NO_FATAL_FAILURE(open());
  EXPECT_EQ(queue_->size(), 2u);
}

TEST_F(SegmentedQueueFork, TheChildDoesNotReturnABatchsBufferToTheParentsPool) {
  SegmentBodyPool pool;
  auto buffer = pool.take(256 << 10);
  const ForkedChild child([&] {
    buffer.reset();
    EXPECT_EQ(pool.kept_bytes(), 0u);
  });
}

TEST_F(SegmentedQueueFork, TheParentReopensItsQueueWhileTheChildLives) {
  ASSERT_NO_FATAL_FAILURE(open());
  ProcessEvent reopened;
  const ForkedChild child([&] { reopened.wait(); });
  EXPECT_TRUE(queue_->close().is_ok());
  open();
  reopened.set();
}

TEST_F(SegmentedQueueFork, TheChildOpensOnlyADirectoryThatIsNotInUse) {
#ifdef __SANITIZE_THREAD__
  GTEST_SKIP() << "ThreadSanitizer cannot start threads after fork()";
#endif
  ASSERT_NO_FATAL_FAILURE(open());
  {
    const ForkedChild child([&] {
      EXPECT_EQ(try_open("parent").status().code(), Code::kInvalidConfig);
      ASSERT_NO_FATAL_FAILURE(open("child"));
      EXPECT_TRUE(queue_->offer("from the child").is_ok());
      EXPECT_EQ(try_open("parent").status().code(), Code::kInvalidConfig);
    });
  }
  ASSERT_NO_FATAL_FAILURE(open("child"));
  EXPECT_EQ(queue_->size(), 1u);
}

TEST_F(SegmentedQueueFork, AnOrphanDoesNotKeepTheDirectoryLocked) {
  ProcessEvent orphan_runs;
  ProcessEvent reopened;
  {
    const ForkedChild owner([&] {
      ASSERT_NO_FATAL_FAILURE(open());
      if (::fork() != 0) return;  // exits without closing the queue
      orphan_runs.set();
      reopened.wait();
    });
  }
  orphan_runs.wait();
  open();
  reopened.set();
}

}  // namespace
}  // namespace segue::storage
