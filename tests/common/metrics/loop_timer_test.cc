#include "common/metrics/loop_timer.h"

#include <gtest/gtest.h>

namespace segue::metrics {
namespace {

using namespace std::chrono_literals;

TEST(LoopTimer, ReportsTheLongestRecentIterationWithoutSleepsOrStartup) {
  LoopTimer timer;
  TimePoint now;
  Duration cpu = 9s;
  int readings = 0;
  const auto iterate = [&](Duration work, Duration sleep) {
    cpu += work;
    now += work + sleep;
    timer.on_iteration(now, [&] { return ++readings, cpu; });
  };
  for (int i = 0; i < 1000; ++i) iterate(100us, 0s);
  EXPECT_EQ(timer.longest(), LoopTimer::kResolution);
  EXPECT_EQ(readings, 20);

  iterate(0s, 1s);
  iterate(300ms, 1s);
  iterate(1ms, LoopTimer::kWindow);
  EXPECT_EQ(timer.longest(), 300ms);
  iterate(2ms, LoopTimer::kWindow);
  EXPECT_EQ(timer.longest(), 2ms);
}

}  // namespace
}  // namespace segue::metrics
