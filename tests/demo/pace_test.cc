#include "demo/pace.h"

#include <gtest/gtest.h>

#include <thread>

namespace segue::demo {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

TEST(DemoPace, AllowsByRateUpToTheLimit) {
  const TimePoint start{seconds(100)};
  Pace pace(2000, start);
  EXPECT_EQ(pace.allowed(start + seconds(5)), 0u);
  pace.set_limit(600);
  EXPECT_EQ(pace.allowed(start), 0u);
  EXPECT_EQ(pace.allowed(start + milliseconds(100)), 200u);
  EXPECT_EQ(pace.allowed(start + seconds(5)), 600u);
  pace.lift_rate();
  EXPECT_EQ(pace.allowed(start), 600u);
}

TEST(DemoPace, NeverGrantsMoreThanTheLimit) {
  Pace pace(1, SystemClock().now());
  pace.lift_rate();
  pace.set_limit(100);
  std::uint64_t taken = 0;
  while (taken < 100) {
    const std::uint64_t count = pace.take(7);
    ASSERT_GT(count, 0u);
    ASSERT_LE(count, 7u);
    taken += count;
  }
  EXPECT_EQ(taken, 100u);
  pace.stop();
  EXPECT_EQ(pace.take(1), 0u);
}

TEST(DemoPace, StopWakesWaiters) {
  Pace pace(1000, SystemClock().now());
  std::uint64_t got = 1;
  std::thread waiting([&] { got = pace.take(1); });
  pace.stop();
  waiting.join();
  EXPECT_EQ(got, 0u);
}

TEST(Pace, DoesNotBurstAfterWaitingAtItsLimit) {
  const TimePoint now = SystemClock().now();
  Pace pace(1, now - std::chrono::hours(1));
  pace.set_limit(5);
  ASSERT_EQ(pace.take(5), 5u);
  pace.set_limit(1000);
  EXPECT_LT(pace.allowed(SystemClock().now()), 100u);
}

}  // namespace
}  // namespace segue::demo
