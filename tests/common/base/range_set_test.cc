#include "common/base/range_set.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <set>

#include "common/base/ranges_within.h"

namespace segue {
namespace {

using Ranges = std::vector<NumberRange>;

Ranges ranges_of(const RangeSet& set) {
  Ranges ranges;
  for (const auto& [first, last] : set.ranges()) ranges.push_back({first, last});
  return ranges;
}

TEST(RangeSet, JoinsRangesThatTouchOrOverlap) {
  RangeSet set;
  set.add({1, 3});
  set.add({4, 5});
  set.add({10, 12});
  set.add({5, 11});
  EXPECT_EQ(ranges_of(set), (Ranges{{1, 12}}));
  EXPECT_EQ(set.count(), 12u);
}

TEST(RangeSet, DividesBoundsIntoTheRangesWithinAndOutside) {
  RangeSet set;
  EXPECT_EQ(ranges_outside(set, {2, 4}), (Ranges{{2, 4}}));
  set.add({3, 5});
  set.add({8, 8});
  EXPECT_EQ(ranges_within(set, {4, 9}), (Ranges{{4, 5}, {8, 8}}));
  EXPECT_EQ(ranges_outside(set, {4, 9}), (Ranges{{6, 7}, {9, 9}}));
  EXPECT_EQ(ranges_outside(set, {0, 8}), (Ranges{{0, 2}, {6, 7}}));
  EXPECT_EQ(ranges_outside(set, {3, 5}), Ranges{});
  EXPECT_EQ(ranges_outside(set, {1, 0}), Ranges{}) << "the bounds of no deliveries";
  EXPECT_EQ(ranges_outside(set, {8, UINT64_MAX}), (Ranges{{9, UINT64_MAX}}));
}

TEST(RangeSet, JoinsAdjacentNumbers) {
  RangeSet set;
  set.add({5, 5});
  set.add({7, 7});
  EXPECT_EQ(set.ranges().size(), 2u);
  constexpr std::uint64_t kMax = UINT64_MAX - 1;
  for (const auto n : std::vector<std::uint64_t>{6, 6, kMax, 0, kMax}) set.add({n, n});
  EXPECT_EQ(ranges_of(set), (Ranges{{0, 0}, {5, 7}, {kMax, kMax}}));
}

RC_GTEST_PROP(RangeSet, ContainsExactlyTheAddedNumbers,
              (const std::vector<std::uint8_t>& numbers)) {
  RangeSet set;
  std::set<std::uint64_t> model;
  for (const std::uint8_t n : numbers) {
    RC_ASSERT(set.contains(n) != model.insert(n).second);
    set.add({n, n});
  }
  std::size_t runs = 0;
  for (std::uint64_t n = 0; n < 256; ++n) {
    RC_ASSERT(set.contains(n) == model.contains(n));
    if (model.contains(n) && !model.contains(n + 1)) ++runs;
  }
  RC_ASSERT(set.ranges().size() == runs);
}

TEST(RangeSet, RemovingFromTheMiddleLeavesBothSides) {
  RangeSet set;
  set.add({1, 10});
  EXPECT_EQ(set.remove({4, 6}), 3u);
  EXPECT_EQ(ranges_of(set), (Ranges{{1, 3}, {7, 10}}));
  EXPECT_EQ(set.remove({0, 100}), 7u);
  EXPECT_TRUE(set.empty());
}

TEST(RangeSet, FindsTheRangeAtOrAboveANumber) {
  RangeSet set;
  set.add({5, 7});
  NumberRange found;
  ASSERT_TRUE(set.find_from(1, &found));
  EXPECT_EQ(found, (NumberRange{5, 7}));
  ASSERT_TRUE(set.find_from(6, &found));
  EXPECT_EQ(found, (NumberRange{5, 7}));
  EXPECT_FALSE(set.find_from(8, &found));
}

RC_GTEST_PROP(RangeSet, MatchesStdSet, ()) {
  RangeSet set;
  std::set<std::uint64_t> model;
  const auto steps = *rc::gen::container<std::vector<std::tuple<int, std::uint8_t, std::uint8_t>>>(
      rc::gen::tuple(rc::gen::inRange(0, 3), rc::gen::arbitrary<std::uint8_t>(),
                     rc::gen::inRange<std::uint8_t>(0, 20)));
  for (const auto& [operation, first, length] : steps) {
    const NumberRange range{first, static_cast<std::uint64_t>(first) + length};
    if (operation == 0) {
      set.add(range);
      for (auto n = range.first; n <= range.last; ++n) model.insert(n);
    } else if (operation == 1) {
      std::uint64_t removed = 0;
      for (auto n = range.first; n <= range.last; ++n) removed += model.erase(n);
      RC_ASSERT(set.remove(range) == removed);
    } else {
      set.remove_below(first);
      std::erase_if(model, [&, bound = first](std::uint64_t n) { return n < bound; });
    }
    RC_ASSERT(set.count() == model.size());
    std::uint64_t before = 0;
    bool any = false;
    std::set<std::uint64_t> contents;
    for (const auto& [low, high] : set.ranges()) {
      RC_ASSERT(low <= high);
      RC_ASSERT(!any || low > before + 1);
      any = true;
      before = high;
      for (auto n = low; n <= high; ++n) contents.insert(n);
    }
    RC_ASSERT(contents == model);
  }
}

}  // namespace
}  // namespace segue
