#include "node/base/memory_budget.h"

#include <gtest/gtest.h>

namespace segue::node {
namespace {

constexpr std::size_t kFrameBytes = 1 << 20;

TEST(MemoryBudget, CountsABodyOnceForAllShardsThatShareIt) {
  MemoryBudget budget(1 << 30);
  const SharedBytes frame = SharedBytes::from(std::string(kFrameBytes, 'x'));
  const SharedBytes first = budget.track(frame.slice(100, kFrameBytes - 100), 10);
  const SharedBytes second = budget.track(frame.slice(100, kFrameBytes - 100), 10);
  EXPECT_EQ(first.data(), second.data());
  EXPECT_EQ(budget.used(), kFrameBytes + 20);
}

TEST(MemoryBudget, CopiesASliceThatWouldKeepAMuchLargerFrameAlive) {
  MemoryBudget budget(1 << 30);
  const SharedBytes frame = SharedBytes::from(std::string(kFrameBytes, 'x'));
  const SharedBytes tracked = budget.track(frame.slice(0, 100'000), 0);
  EXPECT_EQ(budget.used(), 100'000u);
  EXPECT_EQ(frame.owner().use_count(), 1);
}

}  // namespace
}  // namespace segue::node
