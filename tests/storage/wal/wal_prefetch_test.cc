#include "storage/wal/wal_prefetch.h"

#include <gtest/gtest.h>

#include <string>

#include "storage/wal/wal_format.h"
#include "tests/fakes/faulty_file_system.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kPiece = 1u << 20;

class WalPrefetchTest : public ::testing::Test {
 protected:
  WalPrefetchTest() {
    files_.set_content("/wal/" + wal_file_name(9), std::string(3 * kPiece, 'a'));
    files_.set_content("/wal/" + wal_file_name(10), std::string(kPiece / 2, 'b'));
    files_.set_content("/wal/" + wal_spare_name(11), std::string(3 * kPiece, 'c'));
  }
  std::uint64_t reads() const { return files_.calls(FaultyFileSystem::kRead); }

  FaultyFileSystem files_;
  InlineExecutor executor_;
};

TEST_F(WalPrefetchTest, ReadsTheLogsFilesToTheirEnds) {
  const WalPrefetch prefetch(files_, "/wal", &executor_);
  EXPECT_EQ(reads(), 0u) << "it is to wait until nothing else is to be done";
  executor_.poll();
  EXPECT_EQ(reads(), 4u + 1u) << "three pieces and the end, and a short piece; no spare";
  EXPECT_FALSE(executor_.step());
}

TEST_F(WalPrefetchTest, EndsWhenItIsNotWantedAnyMore) {
  {
    const WalPrefetch prefetch(files_, "/wal", &executor_);
    executor_.step();
    executor_.step();
    EXPECT_EQ(reads(), 2u);
  }
  executor_.poll();
  EXPECT_EQ(reads(), 2u);
}

TEST_F(WalPrefetchTest, GoesOnBehindAFileThatCannotBeRead) {
  files_.fail_path(wal_file_name(9), FaultyFileSystem::kRead, Code::kIoError);
  const WalPrefetch prefetch(files_, "/wal", &executor_);
  executor_.poll();
  EXPECT_EQ(reads(), 1u + 1u);
}

TEST_F(WalPrefetchTest, ReadsNothingWithoutAnExecutorOrADirectory) {
  const WalPrefetch only_forgets(files_, "/wal", nullptr);
  const WalPrefetch of_nothing(files_, "/none", &executor_);
  executor_.poll();
  EXPECT_EQ(reads(), 0u);
}

}  // namespace
}  // namespace segue::storage
