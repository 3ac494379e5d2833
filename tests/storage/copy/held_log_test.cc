#include "storage/api/held_log.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "storage/check/data_check.h"
#include "storage/wal/held_wal_files.h"
#include "tests/storage/copy/copy_fixture.h"

namespace segue::storage {
namespace {

class HeldLogTest : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kRecords = 20;
  static constexpr ShardId kOther{0};

  /// Logs kRecords records in each shard, which fill about ten WAL files. Leaves the last ones
  /// without a checkpoint, because a restart would release them before start() can hold them.
  void SetUp() override {
    start();
    for (std::uint64_t i = 1; i <= kRecords; ++i) {
      for (const std::uint64_t queue : {1u, 2u}) {
        ASSERT_TRUE(node_->run(queue, fmt::format("E {0} {1} {1}", queue, i)));
        ASSERT_TRUE(i == kRecords || node_->checkpoint(ModelNode::shard_of(queue)));
      }
    }
    node_->disk().release_log(kOther, {});  // releases the file that the last record has ended
    poll();
  }

  void start() {
    node_.emplace(files_);
    held().set_limit(1 << 20);
    for (const ShardId shard : {kMovedShard, kOther}) held().hold(shard, {});
  }

  void restart() {
    node_->stop();
    start();
  }

  void poll() {
    for (int i = 0; i < 20; ++i) node_->poll();
  }

  HeldLog& held() { return *node_->disk().held_log(); }

  /// Reads both shards to their end, and returns the number of calls that it took.
  Result<int> read_all(std::uint64_t moved_after, std::uint64_t other_after) {
    const std::unique_ptr<HeldLogReader> reader = held().open_reader();
    std::vector<Committed> after{{kOther, LogIndex{other_after}},
                                 {kMovedShard, LogIndex{moved_after}}};
    for (int calls = 0;; ++calls) {
      SEGUE_ASSIGN_OR_RETURN(records, await_call<HeldLogReader::Records>(*node_, [&](auto done) {
                               reader->read(after, 1 << 20, done);
                             }));
      for (const ReplayedRecord& record : records) {
        LogIndex& last = after.at(record.shard.value).up_to;
        EXPECT_EQ(record.index, last = last.next());
      }
      if (!records.empty()) continue;
      for (const Committed& end : after) EXPECT_EQ(end.up_to.value, kRecords);
      return calls;
    }
  }

  /// Returns the paths of the held files and their summaries, in order.
  std::vector<std::string> held_paths() {
    std::vector<std::string> paths = files_.paths();
    std::erase_if(paths, [](const std::string& path) { return !is_held_wal_name(path); });
    return paths;
  }

  void expect_partial_loss(const std::string& damaged_path) {
    files_.set_content(damaged_path, "damaged");
    restart();
    EXPECT_FALSE(read_all(0, kRecords).is_ok());
    const LogIndex lost = held().hold(kMovedShard, {});
    EXPECT_LT(lost.value, kRecords / 2);
    EXPECT_TRUE(read_all(lost.value, kRecords).is_ok());
  }

  FaultyFileSystem files_;
  std::optional<ModelNode> node_;
};

TEST_F(HeldLogTest, ShardsShareOnePass) {
  const Result<int> one = read_all(0, kRecords);
  ASSERT_TRUE(one.is_ok()) << one.status().to_string();
  EXPECT_LE(read_all(0, 7).value(), *one + 1);
}

TEST_F(HeldLogTest, FilesAreNoBacklogAndSurviveARestart) {
  const DiskStats stats = node_->disk().stats();
  EXPECT_GT(stats.held_wal_bytes, 128u << 10);
  EXPECT_LE(stats.wal_bytes, 48u << 10);
  EXPECT_LE(stats.wal_bytes_since_checkpoint, 48u << 10);
  // A checkpoint's records are not read again, so not even damage to them stops the start.
  files_.flip_bit(held_paths().front(), 8 * (kWalBlock + 10));
  restart();
  ASSERT_TRUE(node_->opened().is_ok());
  EXPECT_EQ(node_->disk().stats().held_wal_bytes, stats.held_wal_bytes);
  EXPECT_TRUE(read_all(5, 5).is_ok());
}

TEST_F(HeldLogTest, CheckIgnoresTheFiles) {
  node_->stop();
  node_.reset();
  DataCheckOptions options;
  options.catalog = false;
  EXPECT_EQ(check_data(files_, "/data", options).value().problems, 0u);
}

TEST_F(HeldLogTest, FilesAreDeletedOnceNoShardNeedsThem) {
  const std::size_t before = held_paths().size();
  held().hold(kMovedShard, LogIndex{kRecords});
  poll();
  EXPECT_EQ(held_paths().size(), before);
  held().hold(kOther, LogIndex{kRecords});
  poll();
  EXPECT_EQ(held_paths(), std::vector<std::string>());
  EXPECT_EQ(node_->disk().stats().held_wal_bytes, 0u);
}

TEST_F(HeldLogTest, TheOldestFilesYieldToTheLimit) {
  held().set_limit(48 << 10);
  poll();
  EXPECT_EQ(node_->disk().stats().held_wal_bytes, 48u << 10);
  const LogIndex lost = held().hold(kMovedShard, {});
  EXPECT_EQ(read_all(lost.value - 1, kRecords).status().code(), Code::kResourceError);
  EXPECT_TRUE(read_all(lost.value, kRecords).is_ok());
}

TEST_F(HeldLogTest, ADamagedFileLosesOnlyTheEarlierRecords) {
  expect_partial_loss(held_paths().at(2));
}

TEST_F(HeldLogTest, ADamagedSummaryLosesOnlyTheEarlierRecords) {
  expect_partial_loss(held_paths().at(3));
}

}  // namespace
}  // namespace segue::storage
