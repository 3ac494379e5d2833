#include "storage/wal/wal_prefetch.h"

#include <gtest/gtest.h>

#include <string>

#include "storage/wal/wal_format.h"
#include "tests/fakes/faulty_file_system.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kPrefetchChunk = 1u << 20;

class WalPrefetchTest : public ::testing::Test {
 protected:
  WalPrefetchTest() {
    files_.set_content("/wal/" + wal_file_name(9), std::string(3 * kPrefetchChunk, 'a'));
    files_.set_content("/wal/" + wal_file_name(10), std::string(kPrefetchChunk / 2, 'b'));
    files_.set_content("/wal/" + wal_spare_name(11), std::string(3 * kPrefetchChunk, 'c'));
  }
  std::uint64_t reads() const { return files_.calls(FaultyFileSystem::kRead); }

  FaultyFileSystem files_;
  InlineExecutor executor_;
};

TEST_F(WalPrefetchTest, ReadsEveryWalFileCompletely) {
  const WalPrefetch prefetch(files_, "/wal", &executor_);
  EXPECT_EQ(reads(), 0u) << "reading must be left to the executor";
  executor_.poll();
  EXPECT_EQ(reads(), 4u + 1u) << "three chunks plus EOF, then one short chunk; no spare files";
  EXPECT_FALSE(executor_.step());
}

TEST_F(WalPrefetchTest, StopsWhenDestroyed) {
  {
    const WalPrefetch prefetch(files_, "/wal", &executor_);
    executor_.step();
    executor_.step();
    EXPECT_EQ(reads(), 2u);
  }
  executor_.poll();
  EXPECT_EQ(reads(), 2u);
}

TEST_F(WalPrefetchTest, SkipsAnUnreadableFile) {
  files_.fail_path(wal_file_name(9), FaultyFileSystem::kRead, Code::kIoError);
  const WalPrefetch prefetch(files_, "/wal", &executor_);
  executor_.poll();
  EXPECT_EQ(reads(), 1u + 1u);
}

TEST_F(WalPrefetchTest, ReadsNothingWithoutAnExecutorOrADirectory) {
  const WalPrefetch without_executor(files_, "/wal", nullptr);
  const WalPrefetch without_directory(files_, "/none", &executor_);
  executor_.poll();
  EXPECT_EQ(reads(), 0u);
}

}  // namespace
}  // namespace segue::storage
