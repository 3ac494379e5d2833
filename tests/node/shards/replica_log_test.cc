#include "node/shards/replica_log.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "node/shards/shard.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// Feeds a follower's log. Its entries are catalog commands, whose texts show what was applied.
class ReplicaLogTest : public ::testing::Test {
 protected:
  Status append(LogPosition position, const std::string& text, std::uint64_t committed = 0) {
    const std::string command = EntryHeader{position, committed}.encode() +
                                encode_command(CatalogCommand{position.index, text});
    return log().append(SharedBytes::from(command), {});
  }
  void sync() {
    disk_.flush();
    for (const storage::Committed& done : disk_.poll()) log().on_synced(done.up_to);
  }
  void checkpoint() {
    disk_.checkpoint(ShardId{0}, shard_->state.applied(), shard_->state.snapshot(),
                     [](const Status&) {});
    sync();
  }
  void restart() {
    shard_.reset();
    shard_ = std::make_unique<Shard>(ShardId{0}, context_, logs_);
    const auto restore = [this](storage::DiskDataCenter&, const auto& shards) {
      for (const storage::RecoveredShard& saved : shards) EXPECT_TRUE(shard_->state.restore(saved));
      log().restore();
      return Status();
    };
    ASSERT_TRUE(
        disk_.restart(restore, [this](const auto& record) { return log().replay(record); }));
  }
  ReplicaLog& log() { return shard_->replica; }
  std::string applied() {
    std::string texts;
    for (const CatalogCommand& command : log().state().catalog) texts += command.entry;
    return texts;
  }

  storage::FakeDiskDataCenter disk_;
  MemoryBudget memory_{1 << 20};
  QueueTable queues_;
  RecordingOutput output_;
  CaptureLogger logger_;
  AdmissionControl admission_{memory_, 0, 1 << 20};
  LoopTime clock_;
  std::vector<ShardSettler*> unflushed_;
  UnloggedTotals unlogged_;
  ShardContext context_{disk_,      queues_, output_,    logger_.logger(), memory_,
                        admission_, clock_,  unflushed_, unlogged_};
  ReplicaLogs logs_;
  std::unique_ptr<Shard> shard_ = std::make_unique<Shard>(ShardId{0}, context_, logs_);
};

TEST_F(ReplicaLogTest, AppliesAnEntryOnlyWhenItIsCommittedAndSynced) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "b"));
  log().commit(1);
  EXPECT_EQ(applied(), "");
  sync();
  EXPECT_EQ(applied(), "a");
  EXPECT_EQ(log().synced(), 2u);
}

TEST_F(ReplicaLogTest, RecoveryKeepsTheUncommittedTailUnapplied) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "b", 1));
  sync();
  restart();
  EXPECT_EQ(applied(), "a");
  EXPECT_EQ(log().last(), (LogPosition{1, 2}));
  log().commit(2);
  EXPECT_EQ(applied(), "ab");
}

TEST_F(ReplicaLogTest, ReplacedEntriesDoNotReturnAfterARestart) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "x", 1));
  ASSERT_TRUE(append({1, 3}, "y", 1));
  sync();
  checkpoint();
  ASSERT_TRUE(append({2, 2}, "b", 1));
  EXPECT_EQ(log().synced(), 1u);
  sync();
  restart();
  EXPECT_EQ(log().last(), (LogPosition{2, 2}));
  log().commit(2);
  EXPECT_EQ(applied(), "ab");
}

TEST_F(ReplicaLogTest, ARepeatedEntryKeepsTheLaterOnes) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "b"));
  ASSERT_TRUE(append({1, 1}, "a"));
  EXPECT_EQ(log().last(), (LogPosition{1, 2}));
}

TEST_F(ReplicaLogTest, TheEntryThatFillsTheMemoryBlocksPublishes) {
  for (std::uint64_t index = 1; !memory_.above_block_watermark(); ++index) {
    EXPECT_TRUE(admission_.admits_transfers());
    ASSERT_TRUE(append({1, index}, std::string(10'000, 'x')));
  }
  EXPECT_FALSE(admission_.admits_transfers());
}

TEST_F(ReplicaLogTest, EntriesThatTakeANoticeablePartOfTheDiskRequestADiskCheck) {
  storage::DiskStats stats;
  stats.free_bytes = 320'000;
  admission_.check_disk(stats, TimePoint{});
  ASSERT_TRUE(append({1, 1}, "a"));
  EXPECT_FALSE(admission_.needs_disk_check());
  ASSERT_TRUE(append({1, 2}, std::string(20'000, 'x')));
  ASSERT_FALSE(admission_.closed());
  EXPECT_TRUE(admission_.needs_disk_check());
}

TEST_F(ReplicaLogTest, RefusesToReplaceACommittedEntryOrToLeaveAGap) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "b", 1));
  EXPECT_EQ(append({2, 1}, "x").code(), Code::kCorruption);
  EXPECT_EQ(append({2, 4}, "x").code(), Code::kCorruption);
  EXPECT_EQ(log().append(SharedBytes::from("no header"), {}).code(), Code::kCorruption);
  EXPECT_EQ(log().last(), (LogPosition{1, 2}));
}

TEST_F(ReplicaLogTest, AStalledTailMovesPastTheCheckpointAndSurvivesACrashAtAnyPoint) {
  ASSERT_TRUE(append({1, 1}, "a"));
  ASSERT_TRUE(append({1, 2}, "b", 1));
  ASSERT_TRUE(append({1, 3}, "c", 1));
  sync();
  for (const std::size_t synced_copies : {0u, 1u, 2u}) {
    clock_.now += std::chrono::seconds(2);
    log().rewrite_stalled_tail();
    disk_.commit_on_flush = false;
    disk_.flush();
    disk_.commit(synced_copies);
    checkpoint();
    checkpoint();
    restart();
    EXPECT_EQ(log().last(), (LogPosition{1, 3})) << synced_copies;
    EXPECT_EQ(applied(), "a");
  }
  EXPECT_EQ(disk_.log().size(), 2u);
  EXPECT_GT(disk_.log().front().index, LogIndex{3});
}

TEST_F(ReplicaLogTest, KeepsAppliedEntriesOnlyWithinTheLimit) {
  for (std::uint64_t index = 1; index <= 200; ++index) {
    ASSERT_TRUE(append({1, index}, std::string(1000, 'x'), index - 1));
    sync();
    log().trim(0, false);
  }
  EXPECT_GT(log().base().index, 0u);
  EXPECT_GT(logs_.retained_bytes, 0u);
  EXPECT_LE(logs_.retained_bytes, memory_.shares().retained_log_bytes());
  shard_.reset();
  EXPECT_EQ(logs_.retained_bytes, 0u);
}

}  // namespace
}  // namespace segue::node
