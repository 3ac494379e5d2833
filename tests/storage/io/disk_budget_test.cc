#include "storage/io/disk_budget.h"

#include <gtest/gtest.h>

namespace segue::storage {
namespace {

using namespace std::chrono_literals;

/// Simulates a disk on which clients write the log once per millisecond.
class DiskBudgetTest : public ::testing::Test {
 protected:
  /// Runs for `time`, and returns the share of it that deferrable work got. Each step takes 2 ms,
  /// and delays a log write by `disturbance`. With `busy`, other background work is always waiting.
  double run(Duration time, Duration disturbance, bool busy = false) {
    Duration deferred{};
    for (const TimePoint end = now_ + time; now_ < end;) {
      const bool defers = now_ >= (busy ? budget_.due_at() : budget_.allowed_at(now_));
      if (defers || busy) budget_.begin_step(defers, now_);
      for (int i = 0; i < 2; ++i, now_ += 1ms) {
        if (!has_clients_) continue;
        budget_.begin_log_write();
        budget_.end_log_write(log_write_bytes_, now_, now_ + 200us + (defers ? disturbance : 0us));
      }
      if (defers || busy) budget_.end_step(now_);
      if (defers) deferred += 2ms;
    }
    return deferred / std::chrono::duration<double>(time);
  }

  DiskBudget budget_;
  TimePoint now_ = TimePoint() + 1h;
  bool has_clients_ = true;
  std::uint64_t log_write_bytes_ = 4096;
};

TEST_F(DiskBudgetTest, AnIdleNodeIsNotPaced) {
  run(1s, 700us);
  has_clients_ = false;
  run(DiskBudget::kIdleAfter, 0us);
  EXPECT_EQ(run(1s, 0us), 1.0);
}

TEST_F(DiskBudgetTest, WorkIsPacedWhileALogWriteStalls) {
  run(1s, 700us);
  has_clients_ = false;
  budget_.begin_log_write();
  EXPECT_NEAR(run(1s, 0us), DiskBudget::kMinShare, 0.02);
  EXPECT_EQ(budget_.step_bytes(), DiskBudget::kMinStepBytes);
}

TEST_F(DiskBudgetTest, StepsAreSmallButKeepUpWithTheLog) {
  run(1s, 0us);
  EXPECT_EQ(budget_.step_bytes(), DiskBudget::kMinStepBytes);
  log_write_bytes_ = 600 << 10;
  run(1s, 0us);
  EXPECT_GT(2 * budget_.step_bytes(), log_write_bytes_);
  EXPECT_LT(budget_.step_bytes(), log_write_bytes_);
  has_clients_ = false;
  run(2 * DiskBudget::kIdleAfter, 0us);
  EXPECT_EQ(budget_.step_bytes(), DiskBudget::kMaxStepBytes);
}

TEST_F(DiskBudgetTest, GrowsSlowlyAndBacksOffQuickly) {
  EXPECT_LT(run(1s, 0us), 0.2);
  run(10s, 0us);
  EXPECT_NEAR(run(1s, 0us), DiskBudget::kMaxShare, 0.02);
  run(400ms, 700us);
  EXPECT_NEAR(run(1s, 700us), DiskBudget::kMinShare, 0.02);
}

TEST_F(DiskBudgetTest, StepsOfAnotherThreadDelayTheNextStep) {
  budget_.begin_log_write();
  budget_.end_log_write(log_write_bytes_, now_, now_);
  budget_.add_deferrable_step(now_, now_ + 12ms);
  EXPECT_GE(budget_.allowed_at(now_), now_ + 40ms);
}

TEST_F(DiskBudgetTest, OtherWorkGoesFirstButLeavesTheFloor) {
  run(10s, 0us);
  run(2s, 0us, /*busy=*/true);
  EXPECT_NEAR(run(2s, 0us, /*busy=*/true), DiskBudget::kMinShare, 0.02);
}

TEST_F(DiskBudgetTest, PressureRaisesTheFloorAlthoughClientsSuffer) {
  run(1s, 700us);
  budget_.set_pressure(5);
  run(1s, 700us);
  EXPECT_NEAR(run(2s, 700us), DiskBudget::kMaxFloor, 0.02);
  EXPECT_NEAR(run(2s, 700us, /*busy=*/true), DiskBudget::kMaxFloor, 0.02);
}

TEST_F(DiskBudgetTest, AStalledStepDoesNotStopTheWorkForLong) {
  budget_.begin_step(true, now_);
  now_ += 1min;
  budget_.end_step(now_);
  EXPECT_LE(budget_.due_at(), now_ + 1s);
}

}  // namespace
}  // namespace segue::storage
