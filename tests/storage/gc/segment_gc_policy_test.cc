#include "storage/gc/segment_gc_policy.h"

#include <gtest/gtest.h>

#include <numeric>
#include <vector>

#include "common/base/random.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kMiB = 1u << 20;

/// Builds a list of adjacent segments with 1,000 messages each.
class Segments {
 public:
  Segments& add(std::uint64_t bytes, std::uint64_t valid_bytes,
                SegmentState state = SegmentState::kSealed) {
    const auto valid =
        static_cast<std::uint32_t>(valid_bytes == 0 ? 0 : 1 + 999 * valid_bytes / bytes);
    list_.push_back({Sequence{next_}, Sequence{next_ + 999}, state, SegmentWork::kNone, bytes,
                     valid_bytes, 1000, valid, bytes - bytes / 50});
    next_ += 1000;
    return *this;
  }
  std::vector<SegmentUsage>& list() { return list_; }
  std::optional<GcStep> next(std::uint64_t credit = 0) {
    return next_gc_step(list_, thresholds, credit);
  }
  std::optional<GcStep> next_within(std::uint64_t max_bytes) {
    return next_gc_step(list_, thresholds, 0, max_bytes);
  }

  GcThresholds thresholds;

 private:
  std::vector<SegmentUsage> list_;
  std::uint64_t next_ = 1;
};

using Kind = GcStep::Kind;

TEST(SegmentGcPolicy, LeavesAQueueAloneThatHoldsLittleGarbage) {
  EXPECT_FALSE(Segments().next());
  EXPECT_FALSE(Segments().add(64 * kMiB, 64 * kMiB).add(64 * kMiB, 40 * kMiB).next());
  EXPECT_FALSE(Segments().add(3 * kMiB, 100).next()) << "the segment is below both size thresholds";
}

TEST(SegmentGcPolicy, CompactsASegmentThatIsMostlyGarbage) {
  const auto step = Segments().add(64 * kMiB, 64 * kMiB).add(64 * kMiB, 10 * kMiB).next();
  ASSERT_TRUE(step);
  EXPECT_EQ(*step, (GcStep{Kind::kCompact, 1, 1, 10 * kMiB, 54 * kMiB}));
}

TEST(SegmentGcPolicy, SplitsOversizedSegmentsFirst) {
  Segments segments;
  segments.thresholds.segment_bytes = 8 * kMiB;
  segments.add(8 * kMiB, kMiB).add(40 * kMiB, 38 * kMiB);
  EXPECT_EQ(segments.next(), (GcStep{Kind::kSplit, 1, 1, 38 * kMiB, 2 * kMiB}));
  EXPECT_TRUE(has_oversized(segments.list(), segments.thresholds));
  // Neither a single-message segment nor an unsealed one is split.
  segments.list()[1].valid = 1;
  EXPECT_EQ(segments.next()->kind, Kind::kCompact);
  segments.list()[1].valid = 900;
  segments.list()[1].state = SegmentState::kFull;
  EXPECT_EQ(segments.next()->kind, Kind::kCompact);
  EXPECT_FALSE(has_oversized(segments.list(), segments.thresholds));
}

TEST(SegmentGcPolicy, CompactsASmallSegmentOfManyMessages) {
  Segments segments;
  segments.add(kMiB, 10'000);
  segments.list()[0].messages = 2001;
  EXPECT_EQ(segments.next()->kind, Kind::kCompact);
}

TEST(SegmentGcPolicy, PrefersTheStepThatReclaimsMostPerByteCopied) {
  const auto step = Segments()
                        .add(64 * kMiB, 30 * kMiB)
                        .add(64 * kMiB, 60 * kMiB)
                        .add(64 * kMiB, 1 * kMiB)
                        .add(64 * kMiB, 60 * kMiB)
                        .next();
  EXPECT_EQ(step->first, 2u);
}

TEST(SegmentGcPolicy, SealsAnActiveSegmentOfGarbageAndWaitsForTheCheckpoint) {
  EXPECT_EQ(Segments().add(60 * kMiB, kMiB, SegmentState::kActive).next()->kind, Kind::kSeal);
  EXPECT_FALSE(Segments().add(60 * kMiB, kMiB, SegmentState::kFull).next());
}

TEST(SegmentGcPolicy, PrefersStepsThatFitAndFallsBackToTheSmallest) {
  Segments segments;
  for (int i = 0; i < 3; ++i) segments.add(64 * kMiB, 14 * kMiB);
  EXPECT_EQ(segments.next(), (GcStep{Kind::kMerge, 0, 3, 42 * kMiB, 150 * kMiB}));
  EXPECT_EQ(segments.next_within(30 * kMiB)->count, 2u);
  EXPECT_EQ(segments.next_within(20 * kMiB), (GcStep{Kind::kCompact, 0, 1, 14 * kMiB, 50 * kMiB}));
  segments.list()[1].valid_bytes = 13 * kMiB;
  EXPECT_EQ(segments.next_within(kMiB), (GcStep{Kind::kCompact, 1, 1, 13 * kMiB, 51 * kMiB}));
  // A split that does not fit on the disk must not block other steps.
  segments.thresholds.segment_bytes = 32 * kMiB;
  segments.list().clear();
  segments.add(80 * kMiB, 70 * kMiB).add(30 * kMiB, kMiB);
  EXPECT_EQ(segments.next_within(kMiB)->kind, Kind::kCompact);
  EXPECT_EQ(segments.next_within(100)->first, 1u);
}

TEST(SegmentGcPolicy, RequestsACheckpointWhenTheSpaceBoundNeedsOne) {
  Segments segments;
  segments.thresholds.segment_bytes = 4 * kMiB;
  for (int i = 0; i < 2; ++i) segments.add(3 * kMiB, 1000, SegmentState::kFull);
  EXPECT_TRUE(waits_for_checkpoint(segments.list(), segments.thresholds));
  EXPECT_FALSE(segments.next());
  segments.thresholds.slack_bytes = 8 * kMiB;
  EXPECT_FALSE(waits_for_checkpoint(segments.list(), segments.thresholds)) << "within the bound";
  // The limit on a queue's total garbage applies even if the queue sets a very low compaction
  // threshold (valid_percent).
  segments.thresholds.slack_bytes = 4 * kMiB;
  segments.thresholds.valid_percent = 4;
  segments.list().clear();
  segments.add(64 * kMiB, 4 * kMiB, SegmentState::kFull);
  EXPECT_TRUE(waits_for_checkpoint(segments.list(), segments.thresholds));
  segments.list().clear();
  segments.add(64 * kMiB, 40 * kMiB, SegmentState::kFull);
  EXPECT_FALSE(waits_for_checkpoint(segments.list(), segments.thresholds));
}

TEST(SegmentGcPolicy, MergesARunThatFitsInOneStep) {
  const auto step = Segments()
                        .add(64 * kMiB, 60 * kMiB)
                        .add(3 * kMiB, kMiB)
                        .add(3 * kMiB, kMiB)
                        .add(3 * kMiB, kMiB)
                        .add(64 * kMiB, 60 * kMiB)
                        .next();
  EXPECT_EQ(*step, (GcStep{Kind::kMerge, 1, 3, 3 * kMiB, 6 * kMiB}));
}

TEST(SegmentGcPolicy, MergesSmallSegmentsWithoutGarbageOnlyFromCredit) {
  Segments segments;
  for (int i = 0; i < 10; ++i) segments.add(100'000, 100'000);
  EXPECT_FALSE(segments.next(10'000));
  const auto step = segments.next(2 * kMiB);
  ASSERT_TRUE(step);
  EXPECT_EQ(step->kind, Kind::kMerge);
  EXPECT_EQ(step->count, 10u);
  // A large segment is not rewritten just to absorb small neighbours.
  EXPECT_FALSE(
      Segments().add(20 * kMiB, 20 * kMiB).add(1000, 1000).add(1000, 1000).next(100 * kMiB));
}

TEST(SegmentGcPolicy, NeverMergesBeyondA32BitSequenceRange) {
  Segments segments;
  segments.add(3 * kMiB, kMiB).add(3 * kMiB, kMiB);
  segments.list()[1].last = Sequence{segments.list()[0].first.value + (1ull << 32)};
  EXPECT_FALSE(segments.next());
}

TEST(SegmentGcPolicy, KeepsTheBoundWhereNoThresholdIsReached) {
  // Each segment is too small to compact alone and too full to merge with a neighbour.
  Segments segments;
  segments.thresholds.segment_bytes = 4 * kMiB;
  for (int i = 0; i < 10; ++i) segments.add(4 * kMiB, 3 * kMiB).add(4 * kMiB, 1000);
  const auto step = segments.next();
  ASSERT_TRUE(step);
  EXPECT_EQ(step->first % 2, 1u);
}

/// Simulates the effect of `step` on `segments`.
void perform(std::vector<SegmentUsage>& segments, const GcStep& step) {
  if (step.kind == Kind::kSeal) {
    segments[step.first].state = SegmentState::kSealed;
    if (segments[step.first].valid == 0) {
      segments.erase(segments.begin() + static_cast<std::ptrdiff_t>(step.first));
    }
    return;
  }
  SegmentUsage copy = segments[step.first];
  copy.bytes = copy.valid_bytes = 0;
  copy.valid = 0;
  for (std::size_t i = step.first; i < step.first + step.count; ++i) {
    copy.last = segments[i].last;
    copy.bytes += segments[i].valid_bytes;
    copy.valid += segments[i].valid;
  }
  copy.valid_bytes = copy.bytes;
  copy.messages = copy.valid;
  const auto at = segments.begin() + static_cast<std::ptrdiff_t>(step.first);
  segments.erase(at + 1, at + static_cast<std::ptrdiff_t>(step.count));
  segments[step.first] = copy;
}

TEST(SegmentGcPolicy, EndsWithinTheBoundAndCopiesAtMostTwiceTheReclaimedBytes) {
  for (std::uint64_t seed = 1; seed <= 2000; ++seed) {
    SeededRandom random(seed);
    Segments segments;
    segments.thresholds.segment_bytes = (1 + random.below(64)) * kMiB;
    segments.thresholds.min_messages = 500;
    const std::uint64_t count = 1 + random.below(60);
    std::uint64_t before = 0;
    for (std::uint64_t i = 0; i < count; ++i) {
      const std::uint64_t bytes = 2000 + random.below(segments.thresholds.segment_bytes);
      const std::uint64_t valid = random.below(4) == 0 ? bytes : 500 + random.below(bytes - 500);
      segments.add(bytes, random.below(3) == 0 ? std::min<std::uint64_t>(valid, 700) : valid,
                   i + 1 == count ? SegmentState::kActive : SegmentState::kSealed);
      before += bytes;
    }
    std::uint64_t copied = 0;
    std::uint64_t reclaimed = 0;
    int steps = 0;
    while (const auto step = segments.next(2 * reclaimed - copied)) {
      ASSERT_LT(++steps, 1000) << "seed " << seed;
      if (step->kind != Kind::kSeal) {
        copied += step->copied_bytes;
        reclaimed += step->reclaimed_bytes;
        ASSERT_LE(step->copied_bytes, segments.thresholds.segment_bytes);
      }
      perform(segments.list(), *step);
      ASSERT_LE(copied, 2 * reclaimed) << "seed " << seed;
    }
    std::uint64_t bytes = 0;
    std::uint64_t valid = 0;
    for (const SegmentUsage& segment : segments.list()) {
      bytes += segment.bytes;
      valid += segment.valid_bytes;
    }
    ASSERT_LE(bytes, 2 * valid + segments.thresholds.slack_bytes) << "seed " << seed;
    ASSERT_EQ(before - bytes, reclaimed) << "seed " << seed;
  }
}

}  // namespace
}  // namespace segue::storage
