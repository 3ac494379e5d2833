#include "common/net/busy_poll.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

using namespace std::chrono_literals;

TEST(BusyPoll, PollsOnlyWhileInputIsFrequent) {
  BusyPoll policy(300us);
  const TimePoint now = TimePoint() + 1h;
  EXPECT_EQ(policy.budget(now), 0us);
  policy.on_waited(700us);
  EXPECT_EQ(policy.budget(now), 300us);
  policy.on_waited(5ms);
  EXPECT_EQ(policy.budget(now), 0us);
}

TEST(BusyPoll, IgnoresAShortBurstAfterAnIdlePeriod) {
  BusyPoll policy(300us);
  const TimePoint now = TimePoint() + 1h;
  policy.on_waited(100ms);
  for (int i = 0; i < 8; ++i) {
    EXPECT_EQ(policy.budget(now), 0us);
    policy.on_waited(100us);
  }
  EXPECT_EQ(policy.budget(now), 300us);
}

TEST(BusyPoll, PausesWhileOtherWorkCompetesForTheCpu) {
  BusyPoll policy(300us);
  const TimePoint now = TimePoint() + 1h;
  policy.on_waited(10us);
  policy.on_yielded(now, 50us);
  EXPECT_EQ(policy.budget(now), 300us);
  policy.on_yielded(now, 3ms);
  EXPECT_EQ(policy.budget(now + 59ms), 0us);
  EXPECT_EQ(policy.budget(now + 60ms), 300us);
}

}  // namespace
}  // namespace segue
