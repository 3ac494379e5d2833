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

TEST(MemoryBudget, KeepsWarningWhileTheMetadataWaversAroundTheThreshold) {
  MemoryBudget budget(1 << 30);
  const auto warns_at = [&](std::uint64_t percent) {
    const std::uint64_t metadata = budget.shares().high_metadata_bytes() / 100 * percent;
    budget.set_process_bytes(MemoryShares::kFixedBytes + metadata);
    return budget.metadata_nearly_high();
  };
  EXPECT_FALSE(warns_at(79));
  EXPECT_TRUE(warns_at(81));
  EXPECT_TRUE(warns_at(70));
  EXPECT_FALSE(warns_at(59));
  EXPECT_FALSE(warns_at(70));
}

}  // namespace
}  // namespace segue::node
