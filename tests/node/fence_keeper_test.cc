#include "node/fence_keeper.h"

#include <gtest/gtest.h>

#include "common/names/fence_key.h"
#include "node/queues/dedupe/producer_dedupe.h"
#include "tests/fakes/manual_clock.h"

namespace segue::node {
namespace {

v1::Fence fence_of(char client, char user, FenceScope scope, std::uint64_t epoch) {
  v1::Fence fence;
  fence.set_key(std::string(kFencePrefix) + std::string(kClientDigestBytes, client) +
                std::string(kUserDigestBytes, user) + static_cast<char>(scope));
  fence.set_epoch(epoch);
  return fence;
}

class FenceKeeperTest : public testing::Test {
 protected:
  bool is_outdated(const v1::Fence& fence) const {
    return keeper.is_outdated(fence.key() + "m1", fence.epoch());
  }

  ManualClock clock;
  FenceKeeper keeper{clock, 3};
};

TEST_F(FenceKeeperTest, AConnectionDisplacesOnlyTheEarlierOnesWithinItsScope) {
  const v1::Fence owner = fence_of('c', 'a', FenceScope::kAllUsers, 10);
  const v1::Fence other_user = fence_of('c', 'b', FenceScope::kOwnUser, 20);
  ASSERT_TRUE(keeper.raise(owner));
  ASSERT_TRUE(keeper.raise(other_user));
  ASSERT_TRUE(keeper.raise(fence_of('d', 'a', FenceScope::kAllUsers, 30)));
  EXPECT_FALSE(is_outdated(owner));
  EXPECT_TRUE(is_outdated(fence_of('c', 'b', FenceScope::kAllUsers, 15)));

  ASSERT_TRUE(keeper.raise(fence_of('c', 'a', FenceScope::kAllUsers, 40)));
  EXPECT_TRUE(is_outdated(other_user));
  EXPECT_EQ(keeper.raise(owner).code(), Code::kStaleEpoch);
  EXPECT_FALSE(keeper.is_outdated("an ordinary producer whose id is long enough", 1));
}

TEST_F(FenceKeeperTest, ForgetsTheOldestEpochBeyondItsCapacity) {
  for (const char client : {'a', 'b', 'c', 'a', 'd'})
    ASSERT_TRUE(
        keeper.raise(fence_of(client, 'u', FenceScope::kAllUsers, keeper.cluster_clock().next())));
  EXPECT_FALSE(is_outdated(fence_of('b', 'u', FenceScope::kAllUsers, 1)));
  for (const char client : {'a', 'c', 'd'})
    EXPECT_TRUE(is_outdated(fence_of(client, 'u', FenceScope::kAllUsers, 1)));
}

TEST_F(FenceKeeperTest, AwaitsEveryRoutersReportOnlyBrieflyAndOnlyForEarlierConnections) {
  v1::RouterMembers routers;
  for (const char* router : {"r1", "r2"}) (*routers.mutable_endpoints())[router];
  const std::uint64_t earlier = keeper.cluster_clock().next();
  clock.advance(std::chrono::seconds(1));
  keeper.on_router_resumed("r1");
  EXPECT_TRUE(keeper.awaits_reports(earlier, routers));
  EXPECT_FALSE(keeper.awaits_reports(keeper.cluster_clock().next(), routers));

  keeper.on_router_resumed("r2");
  EXPECT_FALSE(keeper.awaits_reports(earlier, routers));
  (*routers.mutable_endpoints())["dead"];
  EXPECT_TRUE(keeper.awaits_reports(earlier, routers));
  clock.advance(FenceKeeper::kReportWait);
  EXPECT_FALSE(keeper.awaits_reports(earlier, routers));
}

TEST_F(FenceKeeperTest, TheClockOvertakesEveryEpochThatItSees) {
  const std::uint64_t future = keeper.cluster_clock().now() + 600'000'000;
  ASSERT_TRUE(keeper.raise(fence_of('c', 'u', FenceScope::kAllUsers, future)));
  clock.advance(std::chrono::seconds(1));
  EXPECT_EQ(keeper.cluster_clock().now(), future + 1'000'000);
}

TEST(ShardFence, SurvivesACheckpoint) {
  const std::string key = fence_of('c', 'u', FenceScope::kAllUsers, 0).key();
  ProducerDedupe before;
  before.propose(key + "m2", 20, {{1, 1}});
  EXPECT_EQ(before.check_epoch(key + "m1", 10).code(), Code::kStaleEpoch);
  before.apply(key + "m2", 20, 0, {{1, 1}}, 1000);
  v1::ShardState state;
  before.save(state);

  ProducerDedupe after;
  after.restore(state);
  EXPECT_EQ(after.check_epoch(key + "w1", 10).code(), Code::kStaleEpoch);
  EXPECT_TRUE(after.check_epoch(key + "w2", 20));
  EXPECT_EQ(after.newest_fence_epoch(), 20u);
}

}  // namespace
}  // namespace segue::node
