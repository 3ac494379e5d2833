#include "router/publish/stall_policy.h"

#include <gtest/gtest.h>

#include <array>
#include <chrono>

namespace segue::router {
namespace {

TEST(StallPolicyTest, DecidesEveryPolicyForEveryCause) {
  using namespace std::chrono_literals;
  using enum StallAction;
  using enum StallCause;
  constexpr Duration kTimeout = 30s;
  constexpr Duration kEver = Duration::max();
  constexpr std::array kPolicies{WhenStalled::kReject, WhenStalled::kBlock, WhenStalled::kHold,
                                 WhenStalled::kHoldRetained};
  struct Row {
    StallCause cause;
    TimeWaited waited;                   // the publish, the cause, and the shard's outage
    std::array<StallAction, 4> actions;  // for each of kPolicies
    bool drops_temporary_copies = false;
    Duration timeout = 30s;
  };
  const std::array rows{
      Row{kShardUnavailable, {999ms, 999ms}, {kWait, kWait, kWait, kWait}},
      Row{kShardUnavailable, {1s, 1s, 1s}, {kWait, kWait, kHoldOrWait, kWait}},
      Row{kShardUnavailable, {5s, 5s, 5s}, {kWait, kWait, kHoldOrDrop, kWait}},
      Row{kShardUnavailable, {29s, 29s, 29s}, {kWait, kWait, kHoldOrDrop, kWait}},
      Row{kShardUnavailable, {30s, 30s, 30s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}, true},
      // A new publish in an old outage.
      Row{kShardUnavailable, {0s, 60s, 60s}, {kWait, kBlock, kHoldOrDrop, kHoldOrDrop}, true},
      // A node that is short of memory, and one that has failed after that.
      Row{kShardUnavailable, {60s, 60s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kShardUnavailable, {60s, 60s, 1s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      // A session that has ended, and a timeout below the times for holding.
      Row{kShardUnavailable, {0s, kEver}, {kWait, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kShardUnavailable, {2s, 2s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}, false, 2s},
      Row{kDiskFull, {}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kVhostFull, {}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kBacklog, {}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kAllowance, {29s, 29s}, {kWait, kWait, kWait, kWait}},
      Row{kAllowance, {30s, 30s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kFollowerFull, {}, {kWait, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kFollowerFull, {kTimeout, kTimeout}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
      Row{kCatalog, {29s, 29s}, {kWait, kWait, kWait, kWait}},
      Row{kCatalog, {0s, 30s}, {kWait, kBlock, kRouteAnyway, kRouteAnyway}},
      Row{kCatalog, {30s, 30s}, {kReject, kBlock, kRouteAnyway, kRouteAnyway}},
      // A router that has never received the whole catalog passes an endless wait, so it rejects at
      // once.
      Row{kCatalog, {kEver, 0s}, {kReject, kWait, kWait, kWait}},
      Row{kResize, {29s, 29s}, {kWait, kWait, kWait, kWait}},
      Row{kResize, {30s, 30s}, {kReject, kBlock, kHoldOrDrop, kHoldOrDrop}},
  };
  for (std::size_t number = 0; number < rows.size(); ++number) {
    const Row& row = rows[number];
    for (std::size_t i = 0; i < kPolicies.size(); ++i) {
      SCOPED_TRACE(testing::Message() << "row " << number << ", policy " << i);
      const StallPlan plan = decide_stall(kPolicies[i], row.cause, row.waited, row.timeout);
      EXPECT_EQ(plan.action, row.actions[i]);
      // A client with confirms learns of every copy that was not stored.
      EXPECT_EQ(plan.drops_temporary_copies,
                row.drops_temporary_copies && kPolicies[i] != WhenStalled::kReject);
    }
  }
}

}  // namespace
}  // namespace segue::router
