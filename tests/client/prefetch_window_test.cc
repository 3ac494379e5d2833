#include "client/prefetch_window.h"

#include <gtest/gtest.h>

#include <chrono>

namespace segue::client {
namespace {

using namespace std::chrono_literals;

class PrefetchWindowTest : public ::testing::Test {
 protected:
  void pass(Duration time, std::uint64_t buffered = 0) { window_.update(now_ += time, buffered); }
  NumberRange take() {
    ++tag_;
    window_.on_taken({tag_, tag_});
    return {tag_, tag_};
  }
  /// Runs `jobs` jobs, one after the other.
  void work(int jobs, Duration each) {
    for (int i = 0; i < jobs; ++i) {
      const NumberRange tag = take();
      pass(each);
      window_.on_settled(tag);
      window_.on_waiting();
      pass({});
    }
  }

  PrefetchWindow window_;
  TimePoint now_{};
  std::uint64_t tag_ = 0;
};

TEST_F(PrefetchWindowTest, HoldsAboutASecondOfWork) {
  work(10, 5min);
  EXPECT_EQ(window_.size(), 1u);
  work(100, 100ms);
  EXPECT_NEAR(window_.size(), 10, 2);
  work(600, 1us);
  EXPECT_EQ(window_.size(), PrefetchWindow::kMaxSize);
  work(10, 500ms);
  EXPECT_LE(window_.size(), 2u);
}

TEST_F(PrefetchWindowTest, ReturnsToOneMessageWhileTheQueueIsEmpty) {
  work(1000, 1us);
  pass(1s);
  EXPECT_EQ(window_.size(), 1u);
  EXPECT_EQ(window_.deadline(), std::nullopt);
  window_.on_waiting();
  pass(1h);
  EXPECT_EQ(window_.size(), 1u);
}

TEST_F(PrefetchWindowTest, GrowsForAnApplicationThatWaitsWithItsWholeWindow) {
  for (std::uint32_t held = 1; held < 600; ++held) {
    take();
    pass(10s);
    EXPECT_EQ(window_.size(), std::min(held, PrefetchWindow::kMaxSize));
    window_.on_waiting();
    pass(10s);
    EXPECT_EQ(window_.size(), std::min(held + 1, PrefetchWindow::kMaxSize));
  }
}

TEST_F(PrefetchWindowTest, GrowsOnALinkWhoseRoundTripExceedsASecond) {
  window_.on_applied(1, 3s);
  for (int round = 0; round < 20; ++round) {
    pass(3s);
    work(static_cast<int>(window_.size()), 1us);
  }
  EXPECT_EQ(window_.size(), PrefetchWindow::kMaxSize);
}

TEST_F(PrefetchWindowTest, GrowsForAnApplicationThatDrainsItsBufferEveryFewSeconds) {
  for (int round = 0; round < 10; ++round) {
    work(static_cast<int>(window_.size()), 1us);
    for (int second = 0; second < 3; ++second) pass(1s, /*buffered=*/window_.size());
  }
  EXPECT_EQ(window_.size(), PrefetchWindow::kMaxSize);
  take();  // a slow job
  pass(1s, /*buffered=*/499);
  EXPECT_EQ(window_.size(), 1u);
}

TEST_F(PrefetchWindowTest, ForgetsTheDeliveriesThatTheBrokerHasTakenBack) {
  for (int i = 0; i < 20; ++i) {
    window_.on_delivered(1);
    take();
    window_.on_waiting();
    pass(1s);
  }
  EXPECT_EQ(window_.size(), 21u);
  window_.on_delivered(20);
  EXPECT_EQ(window_.size(), 2u);
  window_.on_settled({1, 19});  // too late
  EXPECT_EQ(window_.held(), 1u);
}

}  // namespace
}  // namespace segue::client
