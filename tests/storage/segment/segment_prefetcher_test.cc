#include "storage/segment/segment_prefetcher.h"

#include <gtest/gtest.h>

#include <string>

#include "tests/fakes/eventually.h"
#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

constexpr QueueId kRead{7};
constexpr std::size_t kBody = 4000;
constexpr std::uint64_t kQueued = 2000;  // messages; 8 MB in total, to need several prefetch reads

/// A stored queue that is read with prefetching enabled.
class SegmentPrefetcherTest : public ::testing::Test {
 protected:
  void SetUp() override {
    harness_.context().reads_ahead = true;
    ASSERT_TRUE(harness_.put(kRead, {run_of(1, kQueued, kBody)}).is_ok());
  }

  /// Loads about `bytes` of the next messages and verifies their bodies.
  void load(std::size_t bytes) {
    const auto loaded = harness_.get(kRead, next_, kQueued, bytes);
    ASSERT_TRUE(loaded.is_ok()) << loaded.status().message();
    EXPECT_TRUE(loaded->corrupt.empty());
    for (const MessageRun& run : loaded->runs) {
      for (std::uint32_t i = 0; i < run.count; ++i) {
        ASSERT_EQ(run.first.value + i, next_);
        ASSERT_EQ(run.batch->body(run.begin + i), body_of(next_, kBody));
        ++next_;
      }
    }
  }
  std::uint64_t reads() const { return files_.calls(FaultyFileSystem::kRead); }

  FaultyFileSystem files_;
  StoreHarness harness_{files_, 64 << 20};
  std::uint64_t next_ = 1;
};

TEST_F(SegmentPrefetcherTest, ReturnsEveryMessageOnceAndInOrder) {
  for (std::size_t bytes = 100'000; next_ <= kQueued; bytes += 700'000) {
    load(bytes);
    ASSERT_FALSE(HasFatalFailure());
  }
}

TEST_F(SegmentPrefetcherTest, RereadsADamagedPrefetchedChunk) {
  load(100'000);
  std::string path;
  for (const std::string& each : files_.paths()) {
    if (each.ends_with(".data")) path = each;
  }
  const std::uint64_t bit = 8 * 600'000;  // corrupt a byte that the next prefetch will read
  files_.flip_bit(path, bit);
  const std::uint64_t before = reads();
  load(100'000);
  // Expect four reads: the index header, the index entries, the messages and the prefetch.
  ASSERT_TRUE(eventually([&] { return reads() >= before + 4; }));
  files_.flip_bit(path, bit);
  load(1'000'000);
}

TEST_F(SegmentPrefetcherTest, RereadsAChunkAfterAFailedPrefetch) {
  load(100'000);
  const std::uint64_t before = reads();
  files_.fail_call(4, Code::kIoError);
  load(100'000);
  ASSERT_TRUE(eventually([&] { return reads() >= before + 4; }));
  load(1'000'000);
}

}  // namespace
}  // namespace segue::storage
