#include "node/catalog/stale_leader_detector.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

constexpr TimePoint kAwaitedUntil{std::chrono::seconds(10)};
constexpr TimePoint kBefore{std::chrono::seconds(9)};

CatalogPosition at(std::uint64_t index, std::uint64_t history = 1) {
  return {history, CatalogIndex(index)};
}

TEST(StaleLeaderDetector, IsWholeWhenAllNodesHaveFollowed) {
  StaleLeaderDetector standing("n1", {"n2", "n3"}, kAwaitedUntil, false);
  standing.on_follow("n2", at(7), at(7));
  standing.on_follow("n2", at(7), at(7));
  EXPECT_EQ(standing.at(kBefore), v1::CATALOG_STANDING_UNSURE);
  standing.on_follow("n3", at(0), at(7));
  EXPECT_EQ(standing.at(kBefore), v1::CATALOG_STANDING_WHOLE);
  EXPECT_EQ(StaleLeaderDetector("n1", {}, kAwaitedUntil, false).at(kBefore),
            v1::CATALOG_STANDING_WHOLE);
}

TEST(StaleLeaderDetector, DoesNotWaitForeverForANodeThatIsDown) {
  const StaleLeaderDetector standing("n1", {"n2"}, kAwaitedUntil, false);
  EXPECT_EQ(standing.at(kBefore), v1::CATALOG_STANDING_UNSURE);
  EXPECT_EQ(standing.at(kAwaitedUntil), v1::CATALOG_STANDING_WHOLE);
}

TEST(StaleLeaderDetector, IsBehindForGoodWhenANodeHasMore) {
  StaleLeaderDetector standing("n1", {"n2", "n3"}, kAwaitedUntil, false);
  standing.on_follow("n2", at(8), at(7));
  EXPECT_EQ(standing.at(kBefore), v1::CATALOG_STANDING_BEHIND);
  standing.on_follow("n3", at(7), at(7));
  EXPECT_EQ(standing.at(kAwaitedUntil), v1::CATALOG_STANDING_BEHIND);
  EXPECT_NE(standing.why_behind().find("node n2 at 8"), std::string::npos) << standing.why_behind();
}

TEST(StaleLeaderDetector, IsBehindWhenANodeHasAnotherHistory) {
  StaleLeaderDetector standing("n1", {"n2", "n3"}, kAwaitedUntil, true);
  EXPECT_TRUE(standing.holds_back(kBefore));
  standing.on_follow("n3", at(0, 0), at(5));
  standing.on_follow("n3", at(5), at(5));  // it has it from this leader
  EXPECT_EQ(standing.at(kAwaitedUntil), v1::CATALOG_STANDING_WHOLE);
  standing.on_follow("n2", at(2, 7), at(5));
  EXPECT_EQ(standing.at(kBefore), v1::CATALOG_STANDING_BEHIND);
  EXPECT_FALSE(standing.holds_back(kBefore));
  EXPECT_NE(standing.why_behind().find("began a new one, and node n2 has messages of another"),
            std::string::npos)
      << standing.why_behind();
}

TEST(StaleLeaderDetector, HoldsBackOnlyACatalogThatItBegan) {
  EXPECT_FALSE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, false).holds_back(kBefore));
  EXPECT_FALSE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, true).holds_back(kAwaitedUntil));
  EXPECT_FALSE(StaleLeaderDetector("n1", {}, kAwaitedUntil, true).holds_back(kBefore));
}

}  // namespace
}  // namespace segue::node
