#include "node/catalog/stale_leader_detector.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

constexpr TimePoint kAwaitedUntil{std::chrono::seconds(10)};
constexpr TimePoint kBefore{std::chrono::seconds(9)};

CatalogPosition at(std::uint64_t index, std::uint64_t catalog_id = 1) {
  return {catalog_id, CatalogIndex(index)};
}

CatalogState catalog_at(std::uint64_t index) {
  v1::CatalogEntry entry;
  entry.set_index(index);
  entry.add_changes()->mutable_cluster_created()->set_catalog_id(1);
  CatalogState state;
  state.apply(entry);
  return state;
}

TEST(StaleLeaderDetector, LeaderIsStaleIfANodeHasEntriesOrQueuesFromAnotherBranch) {
  CatalogState local = catalog_at(5);
  v1::CatalogEntry entry;
  entry.set_index(6);
  v1::CatalogEpoch& epoch = *entry.add_changes()->mutable_epoch_started();
  epoch.set_id(77);
  epoch.set_first_index(6);
  epoch.set_skipped_queue_id(3);
  epoch.set_first_queue_id(100);
  local.apply(entry);
  const auto is_stale = [&](const CatalogPosition& remote, std::uint64_t queue) {
    StaleLeaderDetector detector("n1", {"n2"}, kAwaitedUntil, false);
    detector.on_follow("n2", remote, local, QueueId(queue));
    return detector.at(kBefore) == v1::CATALOG_FRESHNESS_STALE;
  };
  EXPECT_FALSE(is_stale(at(5), 2));
  EXPECT_FALSE(is_stale(local.position(), 2));
  EXPECT_TRUE(is_stale({1, CatalogIndex(6), 78}, 2));
  EXPECT_FALSE(is_stale(at(6), 2));  // an older version copied entry 6 without its epoch
  EXPECT_TRUE(is_stale(at(5), 3));
  EXPECT_TRUE(is_stale(at(5), 100));
}

TEST(StaleLeaderDetector, LeaderIsCurrentOnceAllNodesHaveConnected) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, false);
  detector.on_follow("n2", at(7), catalog_at(7));
  detector.on_follow("n2", at(7), catalog_at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_FRESHNESS_UNKNOWN);
  detector.on_follow("n3", at(0), catalog_at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_FRESHNESS_CURRENT);
  EXPECT_EQ(StaleLeaderDetector("n1", {}, kAwaitedUntil, false).at(kBefore),
            v1::CATALOG_FRESHNESS_CURRENT);
}

TEST(StaleLeaderDetector, DoesNotWaitForeverForANodeThatIsDown) {
  const StaleLeaderDetector detector("n1", {"n2"}, kAwaitedUntil, false);
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_FRESHNESS_UNKNOWN);
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_FRESHNESS_CURRENT);
}

TEST(StaleLeaderDetector, NewCatalogWaitsForASecondNodeBeyondTheDeadline) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, true);
  EXPECT_TRUE(detector.defers_feed(kAwaitedUntil));
  detector.on_follow("n2", at(0, 0), catalog_at(1));
  EXPECT_FALSE(detector.defers_feed(kAwaitedUntil));
}

TEST(StaleLeaderDetector, LeaderStaysStaleIfAnyNodeIsAhead) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, false);
  detector.on_follow("n2", at(8), catalog_at(7));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_FRESHNESS_STALE);
  detector.on_follow("n3", at(7), catalog_at(7));
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_FRESHNESS_STALE);
  EXPECT_NE(detector.stale_reason().find("node n2 is at 8"), std::string::npos)
      << detector.stale_reason();
}

TEST(StaleLeaderDetector, LeaderIsStaleIfCatalogIdsDiffer) {
  StaleLeaderDetector detector("n1", {"n2", "n3"}, kAwaitedUntil, true);
  EXPECT_TRUE(detector.defers_feed(kBefore));
  detector.on_follow("n3", at(0, 0), catalog_at(5));
  // n3 reconnects with a copy of this leader's catalog.
  detector.on_follow("n3", at(5), catalog_at(5));
  EXPECT_EQ(detector.at(kAwaitedUntil), v1::CATALOG_FRESHNESS_CURRENT);
  detector.on_follow("n2", at(2, 7), catalog_at(5));
  EXPECT_EQ(detector.at(kBefore), v1::CATALOG_FRESHNESS_STALE);
  EXPECT_FALSE(detector.defers_feed(kBefore));
  EXPECT_NE(detector.stale_reason().find(
                "created a new catalog, but node n2 has messages from a different one"),
            std::string::npos)
      << detector.stale_reason();
}

TEST(StaleLeaderDetector, DefersOnlyNewlyCreatedCatalog) {
  EXPECT_FALSE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, false).defers_feed(kBefore));
  EXPECT_TRUE(StaleLeaderDetector("n1", {"n2"}, kAwaitedUntil, true).defers_feed(kBefore));
  EXPECT_FALSE(StaleLeaderDetector("n1", {}, kAwaitedUntil, true).defers_feed(kBefore));
}

}  // namespace
}  // namespace segue::node
