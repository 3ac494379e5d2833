#include "node/catalog/stale_leader_detector.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

constexpr TimePoint kAwaitedUntil{std::chrono::seconds(10)};
constexpr TimePoint kBefore{std::chrono::seconds(9)};

CatalogPosition at(std::uint64_t index, std::uint64_t history = 1) {
  return {history, CatalogIndex(index)};
}

TEST(StaleLeaderDetector, LeaderIsCurrentOnceAllNodesHaveConnected) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, false);
  detector.on_follow("n2", at(7), at(7));
  detector.on_follow("n2", at(7), at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_STANDING_UNSURE);
  detector.on_follow("n3", at(0), at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_STANDING_WHOLE);
  EXPECT_EQ(StaleLeaderDetector("n1", {}, kAwaitedUntil, false).at(kBefore),
            v1::CATALOG_STANDING_WHOLE);
}

TEST(StaleLeaderDetector, DoesNotWaitForeverForANodeThatIsDown) {
  const StaleLeaderDetector detector("n1", {"n2"}, kAwaitedUntil, false);
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_STANDING_UNSURE);
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_STANDING_WHOLE);
}

TEST(StaleLeaderDetector, LeaderStaysStaleIfAnyNodeIsAhead) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, false);
  detector.on_follow("n2", at(8), at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_STANDING_BEHIND);
  detector.on_follow("n3", at(7), at(7));
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_STANDING_BEHIND);
  EXPECT_NE(detector.stale_reason().find("node n2 is at 8"), std::string::npos)
      << detector.stale_reason();
}

TEST(StaleLeaderDetector, LeaderIsStaleIfHistoriesDiffer) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, true);
  EXPECT_TRUE(detector.holds_back(kBefore));
  detector.on_follow("n3", at(0, 0), at(5));
  detector.on_follow("n3", at(5), at(5));  // n3 reconnects with a copy of this leader's catalog
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_STANDING_WHOLE);
  detector.on_follow("n2", at(2, 7), at(5));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_STANDING_BEHIND);
  EXPECT_FALSE(detector.holds_back(kBefore));
  EXPECT_NE(detector.stale_reason().find(
                "created a new catalog, but node n2 has messages from a different one"),
            std::string::npos)
      << detector.stale_reason();
}

TEST(StaleLeaderDetector, WithholdsOnlyNewlyCreatedCatalog) {
  EXPECT_FALSE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, false).holds_back(kBefore));
  EXPECT_FALSE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, true).holds_back(kAwaitedUntil));
  EXPECT_FALSE(StaleLeaderDetector("n1", {}, kAwaitedUntil, true).holds_back(kBefore));
}

}  // namespace
}  // namespace segue::node
