#include "storage/gc/compactor.h"

#include <gtest/gtest.h>

#include <cstdio>
#include <functional>
#include <map>
#include <random>

#include "segue/v1/types.pb.h"
#include "storage/gc/segment_gc_policy.h"
#include "tests/fakes/manual_clock.h"
#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::uint64_t kSegment = 64 << 10;

/// A segment store and a compactor, driven by a manual clock.
class CompactorTest : public ::testing::Test {
 protected:
  static GcOptions options() {
    GcOptions options;
    options.thresholds.segment_bytes = kSegment;
    options.thresholds.min_bytes = 8 << 10;
    options.thresholds.min_messages = 20;
    options.thresholds.slack_bytes = 16 << 10;
    return options;
  }

  /// Stores `messages` messages of 1,000 bytes and checkpoints them.
  void fill(QueueId queue, std::uint64_t messages) {
    ASSERT_TRUE(harness_.put(queue, {run_of(1, messages, 1000)}).is_ok());
    ASSERT_TRUE(harness_.checkpoint().is_ok());
  }
  /// Settles sequences 1 to `messages`, except every nth.
  void settle_except(QueueId queue, std::uint64_t messages, std::uint64_t nth) {
    for (std::uint64_t s = 1; s <= messages; ++s) {
      if (s % nth != 0) harness_.settle(queue, s, s);
    }
  }
  /// Advances the clock and polls once. Returns true if it ran a checkpoint for the compactor.
  bool poll(Duration elapsed = milliseconds(50)) {
    clock_.advance(elapsed);
    compactor_.poll(clock_.now());
    harness_.executor().poll();
    if (compactor_.take_wanted_checkpoints().empty()) return false;
    EXPECT_TRUE(harness_.checkpoint().is_ok());
    return true;
  }
  void poll_until_idle() {
    for (int i = 0; i < 1000; ++i) {
      if (!poll() && compactor_.idle()) return;
    }
    FAIL() << "garbage collection does not finish";
  }
  std::uint64_t disk_bytes() const { return store_.stored(kQueue).disk_bytes; }
  /// Expects that garbage collection has no work left for the queue. Ignores compactions that would
  /// copy more bytes than the current budget allows.
  void expect_no_work_left(QueueId queue, const GcThresholds& thresholds) {
    const SegmentTable* const table = store_.table(queue);
    if (table == nullptr) return;
    std::vector<SegmentUsage> usage;
    for (const auto& segment : table->segments()) usage.push_back(segment_usage(*segment));
    const GcStats stats = compactor_.stats();
    EXPECT_FALSE(next_gc_step(usage, thresholds, 2 * stats.reclaimed_bytes - stats.copied_bytes));
    EXPECT_FALSE(waits_for_checkpoint(usage, thresholds));
  }

  FaultyFileSystem files_;
  StoreHarness harness_{files_, kSegment};
  ManualClock clock_;
  SegmentStore& store_{harness_.store()};
  Compactor compactor_{harness_.context(), harness_.executor(), store_, options(), clock_};
};

TEST_F(CompactorTest, EnforcesTheSpaceBoundAndReportsStatistics) {
  fill(kQueue, 1000);
  const std::uint64_t before = disk_bytes();
  settle_except(kQueue, 1000, 10);
  poll_until_idle();
  EXPECT_LT(disk_bytes(), 2 * 100 * 1100 + (16 << 10));
  EXPECT_EQ(harness_.all(kQueue).size(), 100u);
  const GcStats stats = compactor_.stats();
  EXPECT_GT(stats.copies, 0u);
  EXPECT_EQ(stats.failed_copies, 0u);
  // Sealing the active segment added a footer before the segment was compacted.
  EXPECT_EQ(before + SegmentFooter::kSize - disk_bytes(),
            stats.reclaimed_bytes + stats.dropped_bytes);
  EXPECT_LE(stats.copied_bytes, 2 * stats.reclaimed_bytes);
  EXPECT_EQ(stats.debt_bytes, 0u);
  EXPECT_EQ(stats.waiting_queues, 0u);
}

TEST_F(CompactorTest, FinishesCompactingAndMergingOnceWithinTheSpaceBound) {
  GcOverrides overrides;
  // Set the garbage threshold to one segment. This mimics the default gc.min_bytes with 4 MiB
  // segments.
  overrides.min_bytes = kSegment;
  compactor_.set_overrides(kQueue, overrides);
  fill(kQueue, 790);
  ASSERT_GE(store_.table(kQueue)->segments().size(), 12u);
  for (std::uint64_t consumed = 10; consumed <= 790; consumed += 10) {
    settle_except(kQueue, consumed, 20);
    poll();
  }
  poll_until_idle();
  EXPECT_LE(store_.table(kQueue)->segments().size(), 3u);
  EXPECT_LT(disk_bytes(), 39u * 1100);
  EXPECT_EQ(harness_.all(kQueue).size(), 39u);
}

TEST_F(CompactorTest, DoesNotCopyAheadOfAnActiveConsumer) {
  fill(kQueue, 1000);
  for (std::uint64_t s = 1; s <= 110; ++s) {
    harness_.settle(kQueue, s, s);
    poll(seconds(1));
  }
  EXPECT_EQ(compactor_.stats().copies, 0u);
  EXPECT_EQ(compactor_.stats().waiting_queues, 1u);
  poll_until_idle();
  EXPECT_EQ(compactor_.stats().copies, 1u);
}

TEST_F(CompactorTest, CollectsScatteredGarbageBeforeTheBoundIsReached) {
  fill(kQueue, 1000);
  settle_except(kQueue, 500, 10);
  ASSERT_LT(disk_bytes(), 2 * 550 * 1000u);
  for (int i = 0; i < 20; ++i) poll();  // less than the quiet period
  EXPECT_GT(compactor_.stats().copies, 0u);
}

TEST_F(CompactorTest, ThePressureRisesWithGrowingDebtAndWithAFillingDisk) {
  GcOptions stopped = options();
  stopped.bytes_per_second = 1;
  Compactor compactor{harness_.context(), harness_.executor(), store_, stopped, clock_};
  ASSERT_TRUE(compactor.command(GcCommand::kPause, kQueue).is_ok());
  fill(kQueue, 1000);
  settle_except(kQueue, 1000, 10);
  compactor.poll(clock_.now());
  const std::uint64_t debt = compactor.stats().debt_bytes;
  EXPECT_LT(compactor.pressure(1000 * debt), 0.01);
  EXPECT_NEAR(compactor.pressure(2 * debt), 0.5, 0.01);

  ASSERT_TRUE(harness_.put(kQueue, {run_of(1001, 1500, 1000)}).is_ok());
  ASSERT_TRUE(harness_.checkpoint().is_ok());
  settle_except(kQueue, 1500, 10);
  ASSERT_TRUE(compactor.command(GcCommand::kResume, kQueue).is_ok());
  clock_.advance(milliseconds(50));
  compactor.poll(clock_.now());
  EXPECT_GT(compactor.pressure(1000 * debt), 1);
}

TEST_F(CompactorTest, LimitsPublishesOnlyWhileTheyOutpaceCompaction) {
  // Each poll compacts at most one segment's worth of messages, which is less than is added.
  constexpr std::uint64_t kAdded = 2000;
  for (std::uint64_t end = kAdded; compactor_.stats().publish_limit_bytes_per_second == 0;
       end += kAdded) {
    ASSERT_LT(end, 20 * kAdded);
    ASSERT_TRUE(harness_.put(kQueue, {run_of(end - kAdded + 1, end, 1000)}).is_ok());
    ASSERT_TRUE(harness_.checkpoint().is_ok());
    for (std::uint64_t s = end - kAdded + 1; s <= end; ++s) {
      if (s % 4 != 0) harness_.settle(kQueue, s, s);
    }
    compactor_.on_published(kAdded * 1000);
    poll(std::chrono::seconds(1));
  }
  EXPECT_EQ(compactor_.stats().publish_limit_bytes_per_second, kAdded * 900);
  poll_until_idle();
  poll(std::chrono::seconds(1));
  EXPECT_EQ(compactor_.stats().publish_limit_bytes_per_second, 0u);
}

TEST_F(CompactorTest, LimitsPublishesDuringACopyThatMakesNoProgress) {
  GcOptions stopped = options();
  stopped.bytes_per_second = 0;
  Compactor compactor{harness_.context(), harness_.executor(), store_, stopped, clock_};
  constexpr std::uint64_t kAdded = 2000;
  for (std::uint64_t end = kAdded; end <= 4 * kAdded; end += kAdded) {
    ASSERT_TRUE(harness_.put(kQueue, {run_of(end - kAdded + 1, end, 1000)}).is_ok());
    ASSERT_TRUE(harness_.checkpoint().is_ok());
    settle_except(kQueue, end, 4);
    compactor.on_published(kAdded * 1000);
    clock_.advance(seconds(1));
    compactor.poll(clock_.now());
  }
  ASSERT_EQ(compactor.stats().copies, 0u);
  EXPECT_GT(compactor.stats().publish_limit_bytes_per_second, 0u);
}

TEST_F(CompactorTest, LeavesNoPolicyStepOnceQueuesAreQuietAndGcIsIdle) {
  for (std::uint64_t seed = 1; seed <= 20 && !HasFailure(); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    SeededRandom random(seed);
    std::map<QueueId, std::uint64_t> last_sequences;
    for (int step = 0; step < 60; ++step) {
      const QueueId queue{3 * seed + random.below(3)};
      std::uint64_t& last = last_sequences[queue];
      if (random.below(3) == 0) {
        const std::uint64_t first = last + 1;
        last = first + random.below(random.below(2) == 0 ? 5 : 150);
        ASSERT_TRUE(harness_.put(queue, {run_of(first, last, 1000)}).is_ok());
      } else {
        const std::uint64_t percent = random.below(101);
        const std::uint64_t first = random.below(last + 1);
        for (std::uint64_t s = first; s < first + 150; ++s) {
          if (random.below(100) < percent) harness_.settle(queue, s, s);
        }
      }
      poll();
      if (random.below(4) != 0) continue;
      poll_until_idle();
      for (const auto& entry : last_sequences)
        expect_no_work_left(entry.first, options().thresholds);
    }
  }
}

/// Stores 1,000-byte messages with the given TTLs, in batches of 50 that arrive 100 ms apart.
void fill_timed(StoreHarness& harness, const std::vector<std::int64_t>& expirations) {
  for (std::size_t begin = 0; begin < expirations.size(); begin += 50) {
    const std::size_t end = std::min(begin + 50, expirations.size());
    MessageBatchBuilder builder;
    std::string bodies;
    for (std::size_t i = begin; i < end; ++i) {
      v1::MessageHeader header;
      header.mutable_properties()->set_expiration(std::to_string(expirations[i]));
      bodies += body_of(i + 1, 1000);
      builder.add(header.SerializeAsString(), SharedBytes::from(body_of(i + 1, 1000)));
    }
    const auto batch = MessageBatch::parse(SharedBytes::from(builder.take().batch),
                                           SharedBytes::from(std::move(bodies)))
                           .value();
    const auto arrived = static_cast<std::int64_t>(1'000'000 + begin * 2);
    ASSERT_TRUE(
        harness.put(kQueue, {{Sequence{begin + 1}, batch, 0, batch->count(), arrived}}).is_ok());
  }
  ASSERT_TRUE(harness.checkpoint().is_ok());
}

TEST_F(CompactorTest, EnforcesTheSpaceBoundForAnyExpiryPattern) {
  std::mt19937 random(7);
  const auto any = [&](std::size_t) -> std::int64_t { return 1 + random() % 20'000; };
  const auto mostly_short = [&](std::size_t) -> std::int64_t {
    return random() % 10 == 0 ? 1'000'000 : 1 + random() % 5'000;
  };
  const auto every_other = [](std::size_t i) -> std::int64_t {
    return i % 2 == 0 ? 4'000 : 15'000;
  };
  const auto uniform = [](std::size_t) -> std::int64_t { return 8'000; };
  const std::vector<std::function<std::int64_t(std::size_t)>> patterns{any, mostly_short,
                                                                       every_other, uniform};
  for (std::size_t pattern = 0; pattern < patterns.size(); ++pattern) {
    std::vector<std::int64_t> expirations;
    for (std::size_t i = 0; i < 2000; ++i) expirations.push_back(patterns[pattern](i));
    fill_timed(harness_, expirations);
    for (std::int64_t now = 1'000'000; now <= 1'030'000; now += 2'500) {
      ExpiryScan scan;
      scan.now_ms = now;
      for (bool more = store_.table(kQueue) != nullptr; more;) {
        std::optional<ExpiredMessages> found;
        store_.find_expired(kQueue, scan, [&](Result<ExpiredMessages> r) { found = *r; });
        harness_.poll_until([&] { return found.has_value(); });
        for (const NumberRange& range : found->ranges) {
          harness_.settle(kQueue, range.first, range.last);
        }
        more = found->more;
        scan.from = found->scanned_through.next();
      }
      poll_until_idle();
      std::uint64_t left = 0;
      for (std::size_t i = 0; i < expirations.size(); ++i) {
        const auto arrived = static_cast<std::int64_t>(1'000'000 + i / 50 * 50 * 2);
        left += arrived + expirations[i] > now ? 1 : 0;
      }
      EXPECT_EQ(store_.stored(kQueue).messages, left) << pattern << " at " << now;
      std::uint64_t valid = 0;
      if (const SegmentTable* const table = store_.table(kQueue)) {
        for (const auto& segment : table->segments()) valid += segment_usage(*segment).valid_bytes;
      }
      EXPECT_GE(valid, left * 1100);
      EXPECT_LE(disk_bytes(), 2 * valid + (16 << 10)) << pattern << " at " << now;
    }
    store_.drop_queue(kQueue);
    harness_.executor().poll();
    compactor_.forget(kQueue);
  }
}

TEST_F(CompactorTest, EnforcesTheSpaceBoundWithSmallUnsealedSegments) {
  GcOptions large = options();
  large.thresholds.min_bytes = 2 * kSegment;
  large.thresholds.min_messages = 2000;
  Compactor compactor(harness_.context(), harness_.executor(), store_, large, clock_);
  ASSERT_TRUE(harness_.put(kQueue, {run_of(1, 1260, 1000)}).is_ok());
  for (std::uint64_t s = 1; s <= 1200; ++s) {
    if (s % 50 != 0) harness_.settle(kQueue, s, s);
  }
  bool wanted = true;
  for (int i = 0; wanted || !compactor.idle(); ++i) {
    ASSERT_LT(i, 10'000) << "garbage collection does not finish";
    clock_.advance(milliseconds(50));
    compactor.poll(clock_.now());
    harness_.executor().poll();
    wanted = !compactor.take_wanted_checkpoints().empty();
    if (wanted) {
      ASSERT_TRUE(harness_.checkpoint().is_ok());
    }
  }
  EXPECT_LT(disk_bytes(), 2 * 84 * 1100 + (16u << 10));
}

TEST_F(CompactorTest, RequestsACheckpointAgainAfterOneFails) {
  ASSERT_TRUE(harness_.put(kQueue, {run_of(1, 200, 1000)}).is_ok());
  settle_except(kQueue, 200, 10);
  for (int i = 0; i < 5; ++i) {
    clock_.advance(milliseconds(50));
    compactor_.poll(clock_.now());
  }
  ASSERT_FALSE(compactor_.take_wanted_checkpoints().empty());
  files_.fail_path("checkpoint", FaultyFileSystem::kWrite, Code::kNoSpace, 1);
  ASSERT_FALSE(harness_.checkpoint().is_ok());
  poll_until_idle();
  expect_no_work_left(kQueue, options().thresholds);
}

TEST_F(CompactorTest, CompactsSegmentsIndividuallyWhenAMergeDoesNotFit) {
  fill(kQueue, 1000);
  settle_except(kQueue, 1000, 5);
  // Each segment has 13 KiB of unsettled messages, so 24 KiB of free space is enough to compact one
  // segment but not to merge two.
  files_.set_capacity(files_.used_bytes() + (24 << 10));
  for (int i = 0; i < 2000; ++i) poll();
  EXPECT_GT(compactor_.stats().failed_copies, 0u);
  EXPECT_LT(compactor_.stats().failed_copies, 10u);
  EXPECT_LT(disk_bytes(), 2 * 200 * 1100 + (16 << 10));
  EXPECT_EQ(harness_.all(kQueue).size(), 200u);
}

TEST_F(CompactorTest, UsesTheReserveOnACompletelyFullDisk) {
  GcOptions with_reserve = options();
  with_reserve.keeps_reserve = true;
  Compactor compactor(harness_.context(), harness_.executor(), store_, with_reserve, clock_);
  const auto pass = [&](int times) {
    for (int i = 0; i < times; ++i) {
      clock_.advance(milliseconds(50));
      compactor.poll(clock_.now());
      harness_.executor().poll();
      // The checkpoint may fail, because the disk is full.
      if (!compactor.take_wanted_checkpoints().empty()) (void)harness_.checkpoint();
    }
  };
  const std::string reserve = "/data/gc.reserve";
  pass(10);
  EXPECT_FALSE(files_.exists(reserve)) << "there is nothing to collect yet";
  fill(kQueue, 1000);
  pass(10);
  const std::uint64_t reserved = files_.content(reserve).size();
  EXPECT_GT(reserved, kSegment / 2);
  files_.set_capacity(files_.used_bytes());
  settle_except(kQueue, 1000, 5);
  const std::uint64_t copies = compactor.stats().copies;
  // Run for less than a second, to show that the failed compaction is retried without the usual
  // backoff.
  pass(18);
  EXPECT_GT(compactor.stats().copies, copies);
  pass(1000);
  EXPECT_LT(disk_bytes(), 2 * 200 * 1100 + (16 << 10));
  EXPECT_EQ(harness_.all(kQueue).size(), 200u);
  harness_.settle(kQueue, 5, 5);
  pass(10);
  EXPECT_EQ(files_.content(reserve).size(), reserved) << "the reserve must be recreated";

  compactor.set_reserving(false);
  harness_.settle(kQueue, 10, 10);
  pass(1000);
  EXPECT_FALSE(files_.exists(reserve));
  compactor.set_reserving(true);
  pass(10);
  EXPECT_EQ(files_.content(reserve).size(), reserved);
}

TEST_F(CompactorTest, CountsFullySettledSegmentsAsDropped) {
  fill(kQueue, 1000);
  const std::uint64_t before = disk_bytes();
  harness_.settle(kQueue, 1, 500);
  poll_until_idle();
  EXPECT_GT(compactor_.stats().dropped_bytes, 400'000u);
  EXPECT_EQ(before - disk_bytes(), compactor_.stats().dropped_bytes);
  EXPECT_EQ(compactor_.stats().copies, 0u);
}

TEST_F(CompactorTest, AQueueThatACheckpointEmptiesHasNoDebt) {
  // The garbage is in the active segment, so collecting it needs a checkpoint.
  ASSERT_TRUE(harness_.put(kQueue, {run_of(1, 50, 1000)}).is_ok());
  harness_.settle(kQueue, 1, 49);
  compactor_.poll(clock_.now());
  EXPECT_GT(compactor_.stats().debt_bytes, 0u);
  harness_.settle(kQueue, 50, 50);
  compactor_.poll(clock_.now() + milliseconds(50));
  ASSERT_TRUE(harness_.checkpoint().is_ok());
  EXPECT_EQ(store_.table(kQueue), nullptr);
  compactor_.poll(clock_.now() + milliseconds(100));
  EXPECT_EQ(compactor_.stats().debt_bytes, 0u);
}

TEST_F(CompactorTest, RespectsTheRateLimit) {
  GcOptions slow = options();
  slow.bytes_per_second = 1 << 20;
  slow.thresholds.segment_bytes = 8 << 20;
  StoreHarness harness(files_, 8 << 20);
  Compactor compactor(harness.context(), harness.executor(), harness.store(), slow, clock_);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 12'000, 1000)}).is_ok());
  ASSERT_TRUE(harness.checkpoint().is_ok());
  for (std::uint64_t s = 1; s <= 12'000; ++s) {
    if (s % 4 != 0) harness.settle(kQueue, s, s);
  }
  const auto pass = [&](int times) {
    for (int i = 0; i < times; ++i) {
      clock_.advance(milliseconds(50));
      compactor.poll(clock_.now());
      harness.executor().poll();
    }
  };
  pass(20);  // advances the clock by one second
  EXPECT_FALSE(compactor.idle());
  EXPECT_EQ(compactor.stats().copies, 0u);
  pass(20);
  EXPECT_GT(compactor.stats().bytes_per_second, 500u << 10);
  EXPECT_LE(compactor.stats().bytes_per_second, 2u << 20);
  pass(2000);
  EXPECT_TRUE(compactor.idle());
  EXPECT_EQ(harness.store().stored(kQueue).messages, 3000u);
}

TEST_F(CompactorTest, DropsSettledSegmentsButDoesNotCopyWhilePaused) {
  ASSERT_TRUE(compactor_.command(GcCommand::kPause, std::nullopt).is_ok());
  fill(kQueue, 1000);
  settle_except(kQueue, 1000, 10);
  for (int i = 0; i < 100; ++i) poll();
  EXPECT_TRUE(compactor_.stats().paused);
  EXPECT_EQ(compactor_.stats().copies, 0u);
  EXPECT_EQ(compactor_.stats().waiting_queues, 1u);
  EXPECT_GT(compactor_.stats().debt_bytes, 800'000u);
  EXPECT_EQ(compactor_.command(GcCommand::kRun, std::nullopt).code(), Code::kPreconditionFailed);
  EXPECT_EQ(compactor_.command(GcCommand::kRun, kQueue).code(), Code::kPreconditionFailed);
  harness_.settle(kQueue, 1, 990);
  for (int i = 0; i < 100; ++i) poll();
  EXPECT_GT(compactor_.stats().dropped_bytes, 800'000u);
  ASSERT_TRUE(compactor_.command(GcCommand::kResume, std::nullopt).is_ok());
  poll_until_idle();
  EXPECT_FALSE(compactor_.stats().paused);
  EXPECT_LT(disk_bytes(), 100'000u);
}

TEST_F(CompactorTest, PausesOneQueueAndReportsItsDebt) {
  const QueueId other{8};
  ASSERT_TRUE(compactor_.command(GcCommand::kPause, kQueue).is_ok());
  fill(kQueue, 1000);
  fill(other, 1000);
  settle_except(kQueue, 1000, 10);
  settle_except(other, 1000, 10);
  poll_until_idle();
  EXPECT_TRUE(compactor_.queue(kQueue).paused);
  EXPECT_EQ(compactor_.stats().paused_queues, 1u);
  EXPECT_FALSE(compactor_.queue(other).paused);
  EXPECT_GT(disk_bytes(), 900'000u);
  EXPECT_LT(store_.stored(other).disk_bytes, 2 * 100 * 1100 + (16u << 10));
  EXPECT_GT(compactor_.stats().debt_bytes, 800'000u);
  EXPECT_EQ(compactor_.command(GcCommand::kRun, kQueue).code(), Code::kPreconditionFailed);
  ASSERT_TRUE(compactor_.command(GcCommand::kResume, kQueue).is_ok());
  poll_until_idle();
  EXPECT_LT(disk_bytes(), 2 * 100 * 1100 + (16u << 10));
  EXPECT_EQ(compactor_.stats().debt_bytes, 0u);
}

TEST_F(CompactorTest, ForgetsTheDebtOfAQueueThatIsDeleted) {
  ASSERT_TRUE(compactor_.command(GcCommand::kPause, kQueue).is_ok());
  fill(kQueue, 1000);
  settle_except(kQueue, 1000, 10);
  poll_until_idle();
  EXPECT_GT(compactor_.stats().debt_bytes, 0u);
  store_.drop_queue(kQueue);
  compactor_.forget(kQueue);
  EXPECT_EQ(compactor_.stats().debt_bytes, 0u);
  EXPECT_FALSE(compactor_.queue(kQueue).paused);
  EXPECT_EQ(compactor_.stats().paused_queues, 0u);
}

TEST_F(CompactorTest, AppliesPerQueueThresholds) {
  const QueueId other{8};
  GcOverrides wide;
  wide.min_bytes = 2 << 20;
  compactor_.set_overrides(kQueue, wide);
  fill(kQueue, 1000);
  fill(other, 1000);
  settle_except(kQueue, 1000, 10);
  settle_except(other, 1000, 10);
  // kQueue's garbage is below its min_bytes, so compaction waits until kQueue has been idle for a
  // while. The other queue is compacted immediately.
  for (int i = 0; i < 80; ++i) poll();
  EXPECT_GT(disk_bytes(), 900'000u);
  EXPECT_EQ(compactor_.stats().debt_bytes, 0u);
  EXPECT_LT(store_.stored(other).disk_bytes, 2 * 100 * 1100 + (16u << 10));
  // Treat kQueue as one of 256 priority levels that share the 2 MiB threshold. Each gets 8 KiB.
  wide.shared_by = 256;
  compactor_.set_overrides(kQueue, wide);
  poll();
  EXPECT_GT(compactor_.stats().debt_bytes, 0u);
  poll_until_idle();
  EXPECT_LT(disk_bytes(), 2 * 100 * 1100 + (16u << 10));
}

TEST_F(CompactorTest, ManualRunCollectsGarbageBelowTheThresholds) {
  const QueueId other{8};
  fill(kQueue, 1000);
  fill(other, 1000);
  settle_except(kQueue, 1000, 1000);
  // Turn a third of the other queue into garbage, which is too little to trigger compaction.
  for (std::uint64_t s = 3; s <= 1000; s += 3) harness_.settle(other, s, s);
  poll_until_idle();
  const std::uint64_t before = store_.stored(other).disk_bytes;
  EXPECT_GT(before, 950'000u);
  ASSERT_TRUE(compactor_.command(GcCommand::kRun, other).is_ok());
  EXPECT_TRUE(compactor_.queue(other).running);
  EXPECT_TRUE(compactor_.stats().running);
  poll_until_idle();
  EXPECT_FALSE(compactor_.queue(other).running);
  EXPECT_LT(store_.stored(other).disk_bytes, before * 3 / 4);
  EXPECT_EQ(store_.stored(other).messages, 667u);

  ASSERT_TRUE(compactor_.command(GcCommand::kRun, std::nullopt).is_ok());
  poll_until_idle();
  EXPECT_FALSE(compactor_.stats().running);
  EXPECT_LT(disk_bytes(), 5'000u);
}

TEST_F(CompactorTest, LogsEachChangeOfSegmentsAndUpdatesQueueStat) {
  const auto queue_stat = [&] {
    harness_.executor().poll();
    return files_.content("/data/shards/3/queues/a%2Fb-7/queue_stat");
  };
  const auto logged = [&](const std::string& event, const std::string& fields) {
    return harness_.log().contains("event=" + event + " queue=a/b queue_id=7 " + fields);
  };
  ASSERT_TRUE(harness_.put(kQueue, {run_of(1, 20, 10'000)}).is_ok());  // six fit in a segment
  EXPECT_EQ(queue_stat(), "20\t20\n");
  EXPECT_TRUE(logged("segment_split", "from=7 into=7,13 reclaimed_bytes=0"));
  ASSERT_TRUE(harness_.checkpoint().is_ok());

  harness_.settle(kQueue, 1, 6);  // drops a segment
  EXPECT_EQ(queue_stat(), "14\t14\n");

  harness_.settle(kQueue, 7, 11);
  poll_until_idle();
  EXPECT_EQ(queue_stat(), "9\t9\n");
  const std::uint64_t reclaimed = compactor_.stats().reclaimed_bytes;
  EXPECT_GT(reclaimed, 50'000u);
  EXPECT_TRUE(
      logged("segment_compacted", "from=7 into=7-1 reclaimed_bytes=" + std::to_string(reclaimed)));

  harness_.settle(kQueue, 13, 15);  // too little for a compaction
  poll_until_idle();
  EXPECT_EQ(queue_stat(), "6\t6\n");
  EXPECT_TRUE(logged("segments_merged", "from=7-1,13 into=7-2 reclaimed_bytes=30"));
}

TEST_F(CompactorTest, LogsTheSplitOfAnOversizedSegmentInOneShortLine) {
  harness_.context().segment_bytes = 16 * kSegment;
  ASSERT_TRUE(harness_.put(kQueue, {run_of(1, 61, 10'000)}).is_ok());
  store_.end_active(kQueue);
  ASSERT_TRUE(harness_.checkpoint().is_ok());
  harness_.settle(kQueue, 61, 61);
  poll_until_idle();
  EXPECT_EQ(files_.content("/data/shards/3/queues/a%2Fb-7/queue_stat"), "60\t60\n");
  EXPECT_TRUE(harness_.log().contains(
      "event=segment_split queue=a/b queue_id=7 from=1 into=\"1-1,(8 more),55-1\""));
}

TEST_F(CompactorTest, ManualRunLastsUntilTheSourcesAreDeleted) {
  fill(kQueue, 100);
  harness_.settle(kQueue, 1, 20);
  ASSERT_TRUE(compactor_.command(GcCommand::kRun, kQueue).is_ok());
  for (int i = 0; i < 100 && compactor_.stats().copies == 0; ++i) poll();
  ASSERT_EQ(compactor_.stats().copies, 1u);
  clock_.advance(seconds(1));
  compactor_.poll(clock_.now());  // the background jobs have yet to run
  EXPECT_TRUE(compactor_.queue(kQueue).running);
  poll_until_idle();
  EXPECT_FALSE(compactor_.queue(kQueue).running);
}

TEST_F(CompactorTest, KeepsSourcesUntilTheFlagsOfTheCopyAreWritten) {
  fill(kQueue, 200);
  settle_except(kQueue, 200, 10);
  for (int i = 0; i < 1000 && compactor_.stats().copies == 0; ++i) {
    clock_.advance(milliseconds(50));
    compactor_.poll(clock_.now());
    while (harness_.executor().step()) {
    }
    // Settle a message after the compacted segment is written, but before it replaces the old
    // segments.
    harness_.settle(kQueue, 10, 10);
    files_.clear_faults();
    files_.fail_path("-1.index", FaultyFileSystem::kWrite | FaultyFileSystem::kOpen,
                     Code::kIoError);
    harness_.executor().poll();  // switches to the compacted segment
    // Recording the settlement in the new index fails, so the old segments must not be deleted.
    harness_.executor().poll();
    files_.clear_faults();
  }
  EXPECT_GT(compactor_.stats().copies, 0u);
  poll_until_idle();
  EXPECT_EQ(harness_.all(kQueue).size(), 19u);
  EXPECT_TRUE(harness_.log().contains("segments_not_removed"));
}

}  // namespace
}  // namespace segue::storage
