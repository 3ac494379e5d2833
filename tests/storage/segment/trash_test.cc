#include <gtest/gtest.h>

#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kDirectRemovals = 64;
constexpr std::uint64_t kTrashedQueues = 3 * kDirectRemovals;

void write_trashed_queues(StoreHarness& harness) {
  for (std::uint64_t id = 1; id <= kTrashedQueues; ++id)
    ASSERT_TRUE(harness.put(QueueId{id}, {run_of(1, 3)}).is_ok());
}

/// Leaves the files of many queues, which no checkpoint lists.
void crash_before_checkpoint(FaultyFileSystem& files) {
  {
    StoreHarness harness(files);
    write_trashed_queues(harness);
  }
  files.kill_process();
}

TEST(Trash, RecoveryLeavesDirectoriesToTheBackground) {
  FaultyFileSystem files;
  crash_before_checkpoint(files);
  const std::uint64_t before = files.calls();
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok());
  EXPECT_LT(files.calls() - before, 20u);

  // A queue can use its path again at once.
  ASSERT_TRUE(harness.put(kQueue, {run_of(2, 5)}).is_ok());
  harness.executor().stop();
  EXPECT_EQ(harness.all(kQueue), expected(2, 5));
  EXPECT_EQ(files.paths().size(), 2u);
}

TEST(Trash, AReplayOnAFullDiskGetsTheSpaceOfTheFilesThatItReplaces) {
  FaultyFileSystem files;
  constexpr std::uint64_t kCapacity = 1 << 30;
  files.set_capacity(kCapacity);
  crash_before_checkpoint(files);
  files.set_capacity(kCapacity - *files.free_bytes("/data"));
  StoreHarness harness(files);
  std::uint64_t stored = 0;
  for (std::uint64_t id = 1; id <= kTrashedQueues; ++id) {
    harness.store().store(StoreHarness::kShard, QueueId{id}, {run_of(1, 3)},
                          [&](const Status& status) { stored += status.is_ok() ? 1 : 0; });
  }
  harness.executor().stop();
  EXPECT_EQ(stored, kTrashedQueues);
}

TEST(Trash, TheNextStartDeletesWhatAShutdownLeft) {
  FaultyFileSystem files;
  crash_before_checkpoint(files);
  {
    StoreHarness harness(files);
    harness.store().stop();
    harness.executor().stop();
  }
  EXPECT_EQ(files.list("/data/trash")->size(), kTrashedQueues - kDirectRemovals);
  StoreHarness(files).executor().stop();
  EXPECT_EQ(files.paths().size(), 0u);
}

TEST(Trash, DirectoriesAreDeletedInPlaceIfTheyCannotBeMoved) {
  FaultyFileSystem files;
  crash_before_checkpoint(files);
  files.fail_path("/data/trash", FaultyFileSystem::kMakeDirectory, Code::kNoSpace);
  StoreHarness(files).executor().stop();
  EXPECT_EQ(files.paths().size(), 0u);
}

TEST(Trash, EmptyingManyQueuesTakesFewSyncs) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  write_trashed_queues(harness);
  const auto syncs = [&] {
    return files.calls(FaultyFileSystem::kSync) + files.calls(FaultyFileSystem::kSyncDirectory);
  };
  const std::uint64_t before = syncs();
  for (std::uint64_t id = 1; id <= kTrashedQueues; ++id) harness.settle(QueueId{id}, 1, 3);
  ASSERT_TRUE(harness.checkpoint().is_ok());
  harness.executor().stop();
  EXPECT_LT(syncs() - before, kDirectRemovals + 10);
  EXPECT_EQ(files.paths(), std::vector<std::string>{"/data/shards/3/checkpoint"});
  EXPECT_EQ(harness.store().worker().files.open_count(), 0u);
}

TEST(Trash, PowerLossDuringDeletionDoesNotRestoreSettledMessages) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files);
    write_trashed_queues(harness);
    for (std::uint64_t id = 1; id <= kTrashedQueues; ++id) harness.settle(QueueId{id}, 2, 2);
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const MemoryDisk::Image image = files.image();
  for (std::uint64_t seed = 1; seed <= 8; ++seed) {
    files.restore(image);
    {
      StoreHarness harness(files);
      for (std::uint64_t id = 1; id <= kTrashedQueues; ++id)
        harness.store().drop_queue(QueueId{id});
      harness.executor().poll();  // moves the directories
      ASSERT_TRUE(files.exists("/data/trash"));
      files.halt_at(40 * seed);
      harness.executor().stop();
    }
    SeededRandom random(seed);
    files.crash(random);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok());
    EXPECT_FALSE(harness.log().contains("event=index_damaged")) << "seed " << seed;
  }
}

}  // namespace
}  // namespace segue::storage
