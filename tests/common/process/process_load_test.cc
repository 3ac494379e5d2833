#include "common/process/process_load.h"

#include <gtest/gtest.h>

#include <chrono>
#include <thread>

namespace segue {
namespace {

using namespace std::chrono_literals;

// The samples last for hours, so that the test's own CPU time does not count under any quota.

TEST(ProcessLoadGauge, ReportsTheShareOfEachSampleThatWasNotIdle) {
  ProcessLoadGauge gauge;
  TimePoint now{1h};
  gauge.add_idle(5h);
  EXPECT_EQ(gauge.take(now).share, 0);
  gauge.add_idle(2h);
  gauge.add_idle(1h);
  EXPECT_DOUBLE_EQ(gauge.take(now += 4h).share, 0.25);
  EXPECT_DOUBLE_EQ(gauge.take(now += 4h).share, 1);
}

TEST(ProcessLoadGauge, CountsHowOftenItsThreadSleeps) {
  ProcessLoadGauge gauge;
  const TimePoint start{1h};
  gauge.take(start);
  // A sleep that has already expired when the thread gets there does not count, so try several.
  for (int i = 0; i < 20; ++i) std::this_thread::sleep_for(1ms);
  EXPECT_GT(gauge.take(start + 1h).wakeups, 0);
}

TEST(ProcessLoadGauge, StaysInRangeIfTheTimesDisagree) {
  ProcessLoadGauge gauge;
  TimePoint now{1h};
  gauge.take(now);
  EXPECT_EQ(gauge.take(now).share, 0);
  gauge.add_idle(5h);
  EXPECT_NEAR(gauge.take(now += 4h).share, 0, 0.001);
}

}  // namespace
}  // namespace segue
