#include "node/base/load_meter.h"

#include <gtest/gtest.h>

#include <chrono>
#include <vector>

#include "common/base/work_units.h"

namespace segue::node {
namespace {

using namespace std::chrono_literals;

class LoadMeterTest : public testing::Test {
 protected:
  /// Adds a sample for each second, in which shard 3 does `work`.
  void run(std::chrono::seconds duration, double load, double work, bool leads = true) {
    for (; duration > 0s; --duration)
      meter_.add({.length = 1s, .load = load, .shards = {{ShardId(3), leads, work}}});
  }
  v1::NodeLoad::Shard shard() const { return meter_.describe().shards().at(0); }

  LoadMeter meter_;
};

TEST_F(LoadMeterTest, ReportsNothingBeforeItsFirstSample) {
  EXPECT_EQ(meter_.recent_load(), 0);
  EXPECT_EQ(meter_.describe().ShortDebugString(), "");
}

TEST_F(LoadMeterTest, DividesTheLoadByWorkPerSecond) {
  for (int i = 0; i < 2; ++i) {
    meter_.add({.length = 500ms,
                .load = 0.6,
                .cpu_quota = 0.5,
                .wakeups = 80,
                .shards = {{ShardId(1), true, 2000}, {ShardId(2), false, 1000}}});
  }
  const v1::NodeLoad load = meter_.describe();
  ASSERT_EQ(load.shards_size(), 2);
  EXPECT_FLOAT_EQ(load.shards(0).recent_work(), 4000);
  EXPECT_FLOAT_EQ(load.shards(1).recent_work(), 2000);
  EXPECT_TRUE(load.shards(0).leads());
  EXPECT_FALSE(load.shards(1).leads());
  EXPECT_NEAR(load.recent_cost() * (6000 + kIdleWork), 0.6, 1e-6);
  EXPECT_EQ(load.cpu_quota(), 0.5);
  EXPECT_FLOAT_EQ(load.recent_wakeups(), 80);
}

TEST_F(LoadMeterTest, RecentValuesFollowAChangeWithinFifteenSeconds) {
  run(1s, 0.8, 1000);
  EXPECT_DOUBLE_EQ(meter_.recent_load(), 0.8);
  run(1min, 0.8, 1000);
  run(1s, 0, 0);
  EXPECT_GT(meter_.recent_load(), 0.6);
  run(14s, 0, 0);
  EXPECT_LT(meter_.recent_load(), 0.05);
  EXPECT_LT(shard().recent_work(), 60);
}

TEST_F(LoadMeterTest, IsSteadyAfterOnePeriod) {
  meter_.set_period(20s);
  run(19s, 0.5, 1000);
  EXPECT_FALSE(meter_.describe().is_steady());
  run(1s, 0.5, 1000);
  EXPECT_TRUE(meter_.describe().is_steady());
}

TEST_F(LoadMeterTest, SamplesAtLeastTenTimesInAPeriod) {
  EXPECT_EQ(meter_.sample_interval(), 1s);
  meter_.set_period(1s);
  EXPECT_EQ(meter_.sample_interval(), 100ms);
}

TEST_F(LoadMeterTest, SteadyValuesIgnoreABurst) {
  run(5min, 0.2, 1000);
  run(2min, 0.9, 8000);
  EXPECT_FLOAT_EQ(shard().steady_work(), 1000);
  run(2min, 0.9, 8000);
  EXPECT_FLOAT_EQ(shard().steady_work(), 8000);
  EXPECT_FLOAT_EQ(meter_.describe().lasting_load(), 0.2F);
  run(1min, 0.9, 8000);
  EXPECT_FLOAT_EQ(meter_.describe().lasting_load(), 0.9F);
}

TEST_F(LoadMeterTest, AShortLullDoesNotEndALastingLoad) {
  run(5min, 0.9, 8000);
  run(30s, 0, 0);
  EXPECT_FLOAT_EQ(meter_.describe().lasting_load(), 0.9F);
}

TEST_F(LoadMeterTest, OneLongSampleIsNoLastingLoad) {
  run(5min, 0.1, 1000);
  meter_.add({.length = 1h, .load = 1});
  EXPECT_FLOAT_EQ(meter_.describe().lasting_load(), 0.1F);
}

TEST_F(LoadMeterTest, StartsAgainWhenAShardChangesItsRole) {
  run(5min, 0.5, 1000);
  ASSERT_TRUE(shard().is_steady());
  run(1min, 0.5, 400, /*leads=*/false);
  EXPECT_FALSE(shard().is_steady());
  EXPECT_FLOAT_EQ(shard().steady_work(), 400);
  run(30s, 0.5, 400, /*leads=*/false);
  EXPECT_TRUE(shard().is_steady());
}

TEST_F(LoadMeterTest, ForgetsAShardThatHasLeft) {
  run(5min, 0.5, 1000);
  meter_.add({.length = 1s, .load = 0.5});
  EXPECT_EQ(meter_.describe().shards_size(), 0);
}

}  // namespace
}  // namespace segue::node
