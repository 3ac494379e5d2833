#include "common/process/process_load.h"

#include <gtest/gtest.h>

#include <chrono>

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
