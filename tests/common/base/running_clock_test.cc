#include "common/base/running_clock.h"

#include <gtest/gtest.h>

#include "tests/fakes/manual_clock.h"

namespace segue {
namespace {

TEST(RunningClock, LeavesOutAPauseAndReportsItForFiveSeconds) {
  ManualClock source;
  const RunningClock clock(source);
  const auto step = [&](Duration by) {
    const TimePoint before = clock.now();
    source.advance(by);
    return clock.now() - before;
  };
  constexpr Duration kPause = std::chrono::minutes(1);
  EXPECT_EQ(step(RunningClock::kMaxStep), RunningClock::kMaxStep);
  EXPECT_EQ(clock.recent_pause(), Duration{});
  EXPECT_EQ(step(RunningClock::kMaxStep + kPause), RunningClock::kMaxStep);
  // A shorter pause does not hide the longer one.
  step(std::chrono::seconds(2));
  for (int i = 0; i < 9; ++i) {
    EXPECT_EQ(clock.recent_pause(), kPause);
    step(RunningClock::kMaxStep);
  }
  EXPECT_EQ(clock.recent_pause(), Duration{});
}

}  // namespace
}  // namespace segue
