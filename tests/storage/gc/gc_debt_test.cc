#include "storage/gc/gc_debt.h"

#include <gtest/gtest.h>

#include <vector>

namespace segue::storage {
namespace {

class GcDebtTest : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kSegment = 1000;

  /// Reports a queue with `valid` intact segments, followed by `sparse` segments of 90 % garbage.
  void report(std::size_t valid, std::size_t sparse) {
    std::vector<SegmentUsage> segments(valid + sparse);
    for (std::size_t i = 0; i < segments.size(); ++i) {
      segments[i].bytes = kSegment;
      segments[i].valid_bytes = i < valid ? kSegment : kSegment / 10;
    }
    debt_.update(QueueId(1), segments, thresholds_);
  }
  double pressure() const { return debt_.pressure(1'000'000'000); }

  GcThresholds thresholds_{.min_bytes = 0, .slack_bytes = 0};
  GcDebt debt_{kSegment};
};

TEST_F(GcDebtTest, ShrinkingArrearsAreNotUrgent) {
  for (std::size_t sparse = 100; sparse > 0; --sparse) {
    report(10, sparse);
    EXPECT_LT(pressure(), 0.01);
  }
}

TEST_F(GcDebtTest, ThePressurePeaksBeforeTheBoundIsReached) {
  for (std::size_t sparse = 0; pressure() < 1; ++sparse) {
    report(20, sparse);
    ASSERT_EQ(debt_.bytes(), 0u);
  }
  EXPECT_TRUE(debt_.is_outpaced());
}

TEST_F(GcDebtTest, ArrearsThatGcOnlyHoldsAtAHighLevelBecomeUrgent) {
  for (int i = 0; i < 60; ++i) report(10, 30 + i % 2);
  EXPECT_GT(pressure(), 1);
}

TEST_F(GcDebtTest, AcknowledgementsAloneDoNotSlowThePublishers) {
  for (std::size_t sparse = 0; sparse < 20; ++sparse) report(21 - sparse, sparse);
  EXPECT_GT(pressure(), 1);
  EXPECT_FALSE(debt_.is_outpaced());
}

TEST_F(GcDebtTest, GarbageWithinTheSlackIsNotInArrears) {
  thresholds_.slack_bytes = 20 * kSegment;
  for (std::size_t sparse = 0; sparse < 20; ++sparse) report(1, sparse);
  EXPECT_EQ(pressure(), 0);
  EXPECT_FALSE(debt_.is_outpaced());
}

TEST_F(GcDebtTest, SegmentsThatTheQueueChoosesToKeepAreNotInArrears) {
  thresholds_.valid_percent = 5;
  for (std::size_t sparse = 0; sparse < 20; ++sparse) report(20, sparse);
  EXPECT_EQ(pressure(), 0);
}

TEST_F(GcDebtTest, ForgettingAQueueClearsItsShare) {
  for (std::size_t sparse = 1; sparse < 20; ++sparse) report(1, sparse);
  ASSERT_GT(debt_.bytes(), 0u);
  debt_.forget(QueueId(1));
  EXPECT_EQ(debt_.bytes(), 0u);
  EXPECT_EQ(pressure(), 0);
}

}  // namespace
}  // namespace segue::storage
