#include "storage/segment/segment_prefetcher.h"

#include <gtest/gtest.h>

#include <string>
#include <thread>

#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

constexpr QueueId kRead{7};
constexpr std::size_t kBody = 4000;
constexpr std::uint64_t kQueued = 2000;  // 8 MB: several pieces for each load

/// A queue on disk that is read as a real one is, with the next piece read meanwhile.
class ReadAheadOfPieces : public ::testing::Test {
 protected:
  void SetUp() override {
    life_.context().reads_ahead = true;
    ASSERT_TRUE(life_.put(kRead, {run_of(1, kQueued, kBody)}).is_ok());
  }

  /// The next load, of so many bytes at most; the bodies are compared.
  void load(std::size_t bytes) {
    const auto loaded = life_.get(kRead, next_, kQueued, bytes);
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
  SegmentLife life_{files_, 64 << 20};
  std::uint64_t next_ = 1;
};

TEST_F(ReadAheadOfPieces, GivesEveryMessageOnceAndInOrder) {
  for (std::size_t bytes = 100'000; next_ <= kQueued; bytes += 700'000) {
    load(bytes);
    ASSERT_FALSE(HasFatalFailure());
  }
}

TEST_F(ReadAheadOfPieces, WhatTheFileHasCountsWhenAPieceReadAheadIsDamaged) {
  load(100'000);
  std::string path;
  for (const std::string& each : files_.paths()) {
    if (each.ends_with(".data")) path = each;
  }
  const std::uint64_t bit = 8 * 600'000;  // of what comes next
  files_.flip_bit(path, bit);
  const std::uint64_t before = reads();
  load(100'000);
  // The index twice, the messages, and the piece behind them.
  while (reads() < before + 4) std::this_thread::yield();
  files_.flip_bit(path, bit);
  load(1'000'000);
}

TEST_F(ReadAheadOfPieces, APieceThatCouldNotBeReadIsReadAgain) {
  load(100'000);
  const std::uint64_t before = reads();
  files_.fail_call(4, Code::kIoError);
  load(100'000);
  while (reads() < before + 4) std::this_thread::yield();
  load(1'000'000);
}

}  // namespace
}  // namespace segue::storage
