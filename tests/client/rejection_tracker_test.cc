#include "client/rejection_tracker.h"

#include <gtest/gtest.h>

#include <future>
#include <thread>

namespace segue::client {
namespace {

class RejectionTrackerTest : public ::testing::Test {
 protected:
  void publish_rejected(bool is_seen = false) {
    tracker_.on_publish(++seq_);
    tracker_.on_rejected({{seq_, seq_}, {ErrorCode::kQueueFull, {}, "full"}, {}}, is_seen);
  }
  bool wait_fails() {
    tracker_.begin_wait();
    return tracker_.end_wait(true).has_value();
  }
  bool wait_of_another_thread_fails() {
    return std::async(std::launch::async, [this] { return wait_fails(); }).get();
  }

  RejectionTracker tracker_;
  std::uint64_t seq_ = 0;
};

TEST_F(RejectionTrackerTest, ThePublisherLearnsOfItsRejectionAlthoughAnotherThreadHasWaited) {
  publish_rejected();
  EXPECT_TRUE(tracker_.unseen());
  EXPECT_TRUE(wait_of_another_thread_fails());
  EXPECT_FALSE(wait_of_another_thread_fails());
  EXPECT_FALSE(tracker_.unseen());
  EXPECT_TRUE(wait_fails());
  EXPECT_FALSE(wait_fails());
}

TEST_F(RejectionTrackerTest, AWaitingPublisherIsTheOnlyOneToBeTold) {
  publish_rejected();
  tracker_.begin_wait();
  EXPECT_FALSE(wait_of_another_thread_fails());
  EXPECT_FALSE(tracker_.end_wait(/*is_complete=*/false));
  EXPECT_TRUE(tracker_.unseen());
  EXPECT_TRUE(wait_fails());
}

TEST_F(RejectionTrackerTest, TheRejectionsOfEndedThreadsFailAllWaitsInProgress) {
  for (int i = 0; i < 100; ++i) std::thread([this] { publish_rejected(); }).join();
  tracker_.begin_wait();
  EXPECT_TRUE(wait_of_another_thread_fails());
  EXPECT_TRUE(tracker_.end_wait(true));
  EXPECT_FALSE(wait_fails());
}

TEST_F(RejectionTrackerTest, ARejectionThatACallbackHasSeenConcernsOnlyItsPublisher) {
  publish_rejected(/*is_seen=*/true);
  EXPECT_FALSE(tracker_.unseen());
  EXPECT_FALSE(wait_of_another_thread_fails());
  EXPECT_TRUE(wait_fails());
}

TEST_F(RejectionTrackerTest, ARangeIsAttributedToEachOfItsPublishers) {
  tracker_.on_publish(1);
  std::thread([this] { tracker_.on_publish(2); }).join();
  tracker_.on_publish(3);
  tracker_.on_publish(4);
  tracker_.on_confirmed({4, 4});
  tracker_.on_confirmed({1, 1});
  tracker_.on_rejected({{2, 3}, {}, {}}, false);
  EXPECT_TRUE(wait_fails());
  EXPECT_TRUE(tracker_.unseen());
}

}  // namespace
}  // namespace segue::client
