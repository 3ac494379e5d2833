#include "node/shards/retention/router_clocks.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

using namespace std::chrono_literals;

class RouterClocksTest : public testing::Test {
 protected:
  RouterClocksTest() {
    clocks.on_router_up(PeerId(1), "r1");
    clocks.on_router_up(PeerId(2), "r2");
  }

  /// Lets `time` pass, and returns how much of it counts for the clients of `router`.
  Duration counted(const std::string& router, Duration time) {
    const TimePoint before = clocks.now(router);
    clocks.advance_to(loop_now += time);
    return clocks.now(router) - before;
  }

  RouterClocks clocks{15min};
  TimePoint loop_now{};
};

TEST_F(RouterClocksTest, AnUnreachableRouterStopsOnlyItsOwnClockUntilItCountsAsDead) {
  clocks.on_peer_lost(PeerId(2), LinkEnding::kSilence);
  EXPECT_EQ(clocks.router_of(PeerId(2)), "r2");
  EXPECT_EQ(counted("r1", 5min), 5min);
  EXPECT_TRUE(clocks.stopped("r2"));
  EXPECT_EQ(counted("r2", 11min), 1min);
}

TEST_F(RouterClocksTest, TheClientsOfAReturningRouterGetTimeToReconnect) {
  clocks.on_peer_lost(PeerId(2), LinkEnding::kClosed);
  EXPECT_EQ(counted("r2", 1min), 0s);
  clocks.on_router_up(PeerId(3), "r2");
  EXPECT_EQ(counted("r2", 1min), 55s);
}

TEST_F(RouterClocksTest, NoClockRunsWithoutARouter) {
  clocks.on_peer_lost(PeerId(1), LinkEnding::kLeft);
  EXPECT_EQ(counted("r1", 1min), 1min);
  clocks.on_peer_lost(PeerId(2), LinkEnding::kSilence);
  EXPECT_EQ(counted("r1", 1h), 0s);
}

}  // namespace
}  // namespace segue::node
