#include "router/delivery/tag_map.h"

#include <gtest/gtest.h>

#include <fmt/format.h>

namespace segue::router {
namespace {

class TagMapTest : public ::testing::Test {
 protected:
  /// Settles a range, and returns the parts as "SUBSCRIPTION:FIRST-LAST".
  std::string settle(std::uint64_t first, std::uint64_t last,
                     v1::Outcome outcome = v1::OUTCOME_ACK) {
    v1::Settle request;
    v1::SettledTags& range = *request.add_settled();
    range.mutable_tags()->set_first(first);
    range.mutable_tags()->set_last(last);
    range.set_outcome(outcome);
    const TagMap::Settled settled = tags.settle(request);
    std::string text;
    for (const auto& [id, part] : settled.parts) {
      for (const v1::SettledTags& own : part.settle.settled())
        text += fmt::format("{}:{}-{} ", id.value, own.tags().first(), own.tags().last());
    }
    return text + (settled.stale ? "stale" : "") + (settled.invalid.empty() ? "" : "invalid");
  }

  void lose(ConsumerId subscription, NumberRange own_tags) {
    RangeSet lost;
    lost.add(own_tags);
    tags.on_lost(subscription, lost);
  }

  const ConsumerId one{1};
  const ConsumerId two{2};
  TagMap tags{one, 0, {}};
};

TEST_F(TagMapTest, SplitsASettleBySubscription) {
  EXPECT_EQ(tags.add(one, {1, 3}, true), 1u);
  EXPECT_EQ(tags.add(two, {1, 2}, true), 4u);
  EXPECT_EQ(tags.add(one, {8, 9}, true), 6u);  // 4 to 7 were returned
  EXPECT_EQ(tags.tag_of(one, 9), 7u);
  EXPECT_EQ(settle(2, 6), "1:2-3 1:8-8 2:1-2 ");
  EXPECT_EQ(tags.unsettled(), 2u);
  EXPECT_EQ(tags.tag_of(one, 8), 0u);
  EXPECT_EQ(settle(1, 7), "1:1-1 1:9-9 invalid");
  EXPECT_EQ(tags.written_through(one), 9u);
}

TEST_F(TagMapTest, AnExtensionLeavesTheDeliveryUnsettled) {
  tags.add(two, {5, 5}, true);
  EXPECT_EQ(settle(1, 1, v1::OUTCOME_EXTEND), "2:5-5 ");
  EXPECT_EQ(settle(1, 1), "2:5-5 ");
  EXPECT_EQ(settle(1, 1), "invalid");
}

TEST_F(TagMapTest, OnlyTheTagsOfALostSubscriptionAreStale) {
  tags.add(one, {1, 1}, true);
  tags.add(two, {1, 1}, true);
  lose(one, {1, 1});
  tags.add(one, {2, 2}, true);
  EXPECT_EQ(tags.unsettled(), 2u);
  EXPECT_EQ(settle(1, 3), "1:2-2 2:1-1 stale");
  EXPECT_EQ(tags.unsettled(), 0u);
}

TEST_F(TagMapTest, ALossInsideARunLeavesItsOtherDeliveriesValid) {
  tags.add(two, {1, 1}, true);
  tags.add(one, {11, 16}, true);
  lose(one, {13, 14});
  lose(one, {13, 14});
  EXPECT_EQ(tags.unsettled(one), 4u);
  EXPECT_EQ(tags.unsettled(), 5u);
  EXPECT_EQ(settle(3, 4), "1:12-12 stale");
  EXPECT_EQ(settle(5, 6), "1:15-15 stale");
  EXPECT_EQ(settle(1, 2), "1:11-11 2:1-1 ");
  EXPECT_EQ(settle(7, 7), "1:16-16 ");
  EXPECT_EQ(tags.unsettled(), 0u);
}

TEST_F(TagMapTest, ReportsReceiptsAndThenForgetsDeliveriesWithoutAcks) {
  tags.add(one, {1, 2}, false);
  tags.add(two, {11, 14}, false);
  using Receipts = std::map<ConsumerId, std::uint64_t>;
  EXPECT_EQ(tags.receive(3), (Receipts{{one, 2}, {two, 11}}));
  EXPECT_EQ(tags.receive(99), (Receipts{{two, 14}}));
  EXPECT_EQ(tags.entries(), 0u);
}

TEST_F(TagMapTest, ContinuesTheTagsOfAnOrdinaryConsumer) {
  RangeSet unsettled;
  unsettled.add({4, 5});
  TagMap continued(one, 5, unsettled);
  EXPECT_EQ(continued.add(two, {1, 1}, true), 6u);
  EXPECT_EQ(continued.unsettled(), 3u);
  EXPECT_EQ(continued.tag_of(one, 4), 4u);
}

}  // namespace
}  // namespace segue::router
