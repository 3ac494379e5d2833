#include "common/service/busy_polling.h"

#include <gtest/gtest.h>

#include <initializer_list>

namespace segue {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

class BusyPollingTest : public testing::Test {
 protected:
  /// Repeats a cycle of waits, with `work_us` before each. Returns how many of them would poll.
  int polls_in(int cycles, std::initializer_list<int> waits_us, int work_us = 20, int events = 1) {
    int polls = 0;
    for (int cycle = 0; cycle < cycles; ++cycle) {
      for (const int wait_us : waits_us) {
        const TimePoint start = now_ + microseconds(work_us);
        now_ = start + microseconds(wait_us);
        if (polling_.should_poll(start)) ++polls;
        polling_.on_wait(start, now_, events);
      }
    }
    return polls;
  }

  TimePoint now_ = TimePoint() + std::chrono::hours(1);
  BusyPolling polling_;
};

TEST_F(BusyPollingTest, PollsBetweenRequestsAndAnswersDespiteAnOccasionalLongWait) {
  polls_in(25, {250});  // the other side still sleeps
  EXPECT_EQ(polls_in(100, {40, 40, 40, 40, 5000}), 500);
}

TEST_F(BusyPollingTest, StopsOnceTheServerIsIdle) {
  polls_in(100, {40});
  EXPECT_EQ(polls_in(1000, {50'000}), 8);
}

TEST_F(BusyPollingTest, NeverPollsIfEachMessageHasOneLongWait) {
  EXPECT_EQ(polls_in(1000, {400, 30, 30}), 0);
}

TEST_F(BusyPollingTest, SeldomTriesAgainIfPollingFindsNothing) {
  // Each of these waits is short enough to start polling, but longer than a poll.
  EXPECT_LE(polls_in(10'000, {230}), 10'000 / 40);
}

TEST_F(BusyPollingTest, NeverPollsIfTheThreadItselfWaitsForTheDisk) {
  EXPECT_EQ(polls_in(1000, {40}, /*work_us=*/200), 0);
}

TEST_F(BusyPollingTest, NeverPollsWhileManyClientsAreReadyAtOnce) {
  EXPECT_EQ(polls_in(1000, {40}, /*work_us=*/20, /*events=*/3), 0);
}

TEST_F(BusyPollingTest, PausesWhileAnotherThreadNeedsTheCore) {
  polls_in(100, {40});
  polling_.on_yield(now_ - milliseconds(9), now_ - milliseconds(6));
  polling_.on_yield(now_ - milliseconds(5), now_ - milliseconds(5) + microseconds(30));
  EXPECT_TRUE(polling_.should_poll(now_));
  polling_.on_yield(now_ - milliseconds(3), now_);
  EXPECT_FALSE(polling_.should_poll(now_ + milliseconds(299)));
  EXPECT_TRUE(polling_.should_poll(now_ + milliseconds(300)));
}

TEST(BusyPollingCpu, NeedsTwoCoresAndNoQuotaThatItCouldExhaust) {
  EXPECT_TRUE(has_cpu_for_polling(2, std::nullopt));
  EXPECT_TRUE(has_cpu_for_polling(2, 2.0));
  EXPECT_TRUE(has_cpu_for_polling(64, 8.0));
  EXPECT_FALSE(has_cpu_for_polling(1, std::nullopt));
  EXPECT_FALSE(has_cpu_for_polling(2, 1.5));
  EXPECT_FALSE(has_cpu_for_polling(64, 4.0));
}

}  // namespace
}  // namespace segue
