#include "node/catalog/absent_routers.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

using namespace std::chrono_literals;

TEST(AbsentRouters, ChangesWaitUntilTheLeaseEndsOrTheRouterReturns) {
  const TimePoint start;
  AbsentRouters routers(15min);
  routers.add("r1", CatalogIndex(5), start + 1s);
  routers.add("r2", CatalogIndex(7), start + 2s);
  EXPECT_EQ(routers.completion_limit(start, false).value, 5u);
  EXPECT_EQ(routers.completion_limit(start + 1s, false).value, 7u);
  routers.remove("r2");
  EXPECT_EQ(routers.completion_limit(start + 1s, false).value, UINT64_MAX);
}

TEST(AbsentRouters, AnIsolatedLeaderWaitsUntilTheRouterCountsAsDead) {
  const TimePoint start;
  AbsentRouters routers(15min);
  routers.add("r1", CatalogIndex(5), start);
  EXPECT_EQ(routers.completion_limit(start + 14min, true).value, 5u);
  EXPECT_EQ(routers.completion_limit(start + 15min, true).value, UINT64_MAX);
  EXPECT_TRUE(routers.empty());
}

}  // namespace
}  // namespace segue::node
