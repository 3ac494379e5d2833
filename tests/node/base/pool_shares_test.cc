#include "node/base/pool_shares.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

TEST(PoolShares, TheLargerHoldersDivideWhatTheSmallerOnesLeave) {
  EXPECT_EQ(fair_share({}, 100), 100u);
  EXPECT_EQ(fair_share({500}, 100), 100u);
  EXPECT_EQ(fair_share({60, 10}, 100), 90u);
  EXPECT_EQ(fair_share({100, 0, 10}, 100), 90u);
  EXPECT_EQ(fair_share({100, 70, 10}, 100), 45u);
  EXPECT_EQ(fair_share({50, 50, 50}, 100), 34u);
  EXPECT_EQ(fair_share({5, 0}, 0), 0u);
}

TEST(PoolShares, OnlyVirtualHostsAboveTheirSharesGiveBack) {
  using Bytes = std::vector<std::uint64_t>;
  const auto excess = [](const std::vector<PoolHolding>& holdings) {
    return excess_over_shares(holdings, 100);
  };
  EXPECT_EQ(excess({{"a", 70}, {"a", 30}}), (Bytes{0, 0}));
  EXPECT_EQ(excess({{"a", 90}, {"a", 30}}), (Bytes{20, 0}));
  EXPECT_EQ(excess({{"a", 30}, {"b", 40}, {"a", 30}, {"a", 30}}), (Bytes{10, 0, 10, 10}));
  EXPECT_EQ(excess({{"a", 80}, {"a", 10}, {"b", 60}}), (Bytes{40, 0, 10}));
}

}  // namespace
}  // namespace segue::node
