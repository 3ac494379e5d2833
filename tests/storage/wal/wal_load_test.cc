// Tests how the WAL grows and shrinks with the load.

#include "storage/wal/wal_load.h"

#include "tests/fakes/manual_clock.h"
#include "tests/storage/wal/wal_harness.h"

namespace segue::storage {
namespace {

using std::chrono::seconds;

TEST(WalLoad, RisesAtOnceAndFallsAfterAFullPeriod) {
  WalLoad load;
  const TimePoint start = TimePoint() + std::chrono::hours(1);
  EXPECT_EQ(load.update(start), WalMode::kIdle);
  load.add(1 << 20);
  EXPECT_EQ(load.update(start + seconds(2)), WalMode::kLight);
  load.add(8 << 20);
  EXPECT_EQ(load.update(start + seconds(2)), WalMode::kHeavy);
  EXPECT_EQ(load.update(start + seconds(30)), WalMode::kHeavy);
  load.add(2 << 20);
  EXPECT_EQ(load.update(start + seconds(60)), WalMode::kLight);
  EXPECT_EQ(load.idle_periods(), 0u);
  EXPECT_EQ(load.update(start + seconds(90)), WalMode::kIdle);
  EXPECT_EQ(load.idle_periods(), 1u);
}

/// A WAL without a thread or a reserve, on a manual clock.
class ElasticWal {
 public:
  static constexpr std::uint64_t kSmall = 64 << 10;
  static constexpr std::uint64_t kLarge = 2 << 20;

  ElasticWal() {
    harness.options.reserving = false;
    harness.options.small_file_bytes = kSmall;
    harness.options.file_bytes = harness.options.reserve_bytes = kLarge;
    harness.options.clock = &clock_;
    harness.options.may_write = [] { return true; };
    EXPECT_TRUE(harness.open());
    run(seconds(0));
  }

  /// Writes records of 500 KiB, until the power fails.
  void write(int records) {
    for (;
         records > 0 && harness.write(WalHarness::record(1, last + 1, std::string(500 << 10, 'x')));
         --records) {
      ++last;
      run(seconds(0));
    }
  }
  void run(seconds duration) {
    clock_.advance(duration);
    for (int i = 0; i < 6; ++i) {
      (void)harness.wal->poll();
      if (harness.wal->wants_files()) harness.wal->prepare_files();
    }
  }
  void checkpoint(std::uint64_t index) {
    harness.applied[kOne] = LogIndex(index);
    harness.wal->release(kOne, LogIndex(index));
    run(seconds(0));
  }

 private:
  ManualClock clock_;

 public:
  WalHarness harness;
  std::uint64_t last = 0;  // the last committed index
};

TEST(WalLoad, TheLogGrowsInABurstAndShrinksAfterACheckpoint) {
  ElasticWal wal;
  const FaultyFileSystem& files = wal.harness.files;
  EXPECT_EQ(files.used_bytes(), 3 * ElasticWal::kSmall);
  wal.write(24);
  EXPECT_EQ(wal.harness.wal->extent().back().file_bytes, ElasticWal::kLarge);
  wal.run(seconds(30));
  EXPECT_EQ(wal.harness.wal->usage().shrink_requests, 0u);
  wal.run(seconds(30));
  EXPECT_EQ(wal.harness.wal->usage().shrink_requests, 1u);
  EXPECT_GT(files.used_bytes(), 24u * (500 << 10));
  wal.checkpoint(wal.last);
  EXPECT_EQ(files.used_bytes(), 3 * ElasticWal::kSmall);
  wal.run(seconds(30));
  EXPECT_EQ(wal.harness.wal->usage().shrink_requests, 1u);
}

TEST(WalLoad, AReserveCreatedOnDemandTakesAcksOnAFullDisk) {
  ElasticWal wal;
  wal.harness.wal->set_reserving(true);
  wal.run(seconds(0));
  wal.harness.files.set_capacity(wal.harness.files.used_bytes());
  wal.write(100);
  EXPECT_LT(wal.last, 100u);
  for (int i = 0; i < 300; ++i) {
    LogRecord ack = WalHarness::record(1, ++wal.last);
    ack.uses_reserve = true;
    ASSERT_TRUE(wal.harness.write(std::move(ack))) << "ack " << i;
  }
}

TEST(WalLoad, TakesAcksAfterRestartsOnADiskThatFilledUpMeanwhile) {
  ElasticWal wal;
  wal.harness.options.reserving = true;
  wal.harness.files.set_capacity(wal.harness.files.used_bytes() + ElasticWal::kSmall);
  for (int restart = 0; restart < 5; ++restart) {
    SCOPED_TRACE(restart);
    SeededRandom random(1);
    wal.harness.crash(random);
    ASSERT_TRUE(wal.harness.open());
    wal.checkpoint(wal.last);
    wal.run(seconds(2));
    wal.run(seconds(2));
    LogRecord ack = WalHarness::record(1, ++wal.last);
    ack.uses_reserve = true;
    ASSERT_TRUE(wal.harness.write(std::move(ack)));
  }
}

TEST(WalLoad, ShrinkingSurvivesAPowerFailureAtAnyCall) {
  bool halted = true;
  for (std::uint64_t call = 1; halted; ++call) {
    SCOPED_TRACE(call);
    ElasticWal wal;
    // The reserve makes the files large without the cost of a burst.
    wal.harness.wal->set_reserving(true);
    wal.run(seconds(0));
    wal.write(2);
    wal.harness.files.halt_at(call);
    wal.harness.wal->set_reserving(false);
    wal.run(seconds(30));
    wal.run(seconds(30));
    wal.checkpoint(call % 2 == 0 ? 2 : 1);
    wal.write(1);
    halted = wal.harness.files.halted();
    SeededRandom random(call);
    wal.harness.crash(random);
    const Status opened = wal.harness.open();
    ASSERT_TRUE(opened) << opened.to_string();
    const auto& replayed = wal.harness.replayed[kOne];
    ASSERT_GE(wal.harness.applied[kOne].value + replayed.size(), wal.last);
  }
}

}  // namespace
}  // namespace segue::storage
