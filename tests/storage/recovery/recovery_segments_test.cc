#include "storage/recovery/recovery_segments.h"

#include <gtest/gtest.h>

#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

const std::string kDirectory = "/data/shards/3/queues/a%2Fb-7/";

std::string file(std::uint64_t first, const char* extension) {
  return kDirectory + segment_file_name(Sequence{first}, extension);
}

/// Returns a disk with one checkpointed segment of messages 1 to 10, of which 3 and 4 are settled.
MemoryDisk::Image small_disk() {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  EXPECT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  harness.settle(kQueue, 3, 4);
  EXPECT_TRUE(harness.checkpoint(LogIndex{5}).is_ok());
  return files.image();
}

std::vector<std::pair<std::uint64_t, std::string>> small_content() {
  auto all = expected(1, 10);
  all.erase(all.begin() + 2, all.begin() + 4);
  return all;
}

TEST(SegmentRecovery, FindsNothingInAnEmptyDirectory) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  EXPECT_TRUE(harness.recovery().is_ok());
  EXPECT_TRUE(harness.shards().empty());
}

TEST(SegmentRecovery, RestoresCheckpointedMessages) {
  FaultyFileSystem files;
  files.restore(small_disk());
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok());
  ASSERT_EQ(harness.shards().size(), 1u);
  const RecoveredShard& shard = harness.shards()[0];
  EXPECT_EQ(shard.shard, StoreHarness::kShard);
  EXPECT_EQ(shard.applied, LogIndex{5});
  EXPECT_EQ(shard.state, "state");
  ASSERT_EQ(shard.queues.size(), 1u);
  EXPECT_EQ(shard.queues[0].messages, 8u);
  EXPECT_EQ(shard.queues[0].last_stored, Sequence{10});
  EXPECT_EQ(harness.all(kQueue), small_content());
}

TEST(SegmentRecovery, DiscardsDataWrittenAfterTheCheckpoint) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 4096);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
    ASSERT_TRUE(harness.put(kQueue, {run_of(11, 200)}).is_ok());
    ASSERT_TRUE(harness.put(QueueId{8}, {run_of(1, 3)}).is_ok());
    harness.settle(kQueue, 2, 3);
  }
  files.kill_process();
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.recovery().is_ok());
  // The settlements were not checkpointed; a real node would replay them from the WAL.
  EXPECT_EQ(harness.all(kQueue), expected(1, 10));
  EXPECT_EQ(harness.store().stored(QueueId{8}).messages, 0u);
  std::size_t data_files = 0;
  for (const std::string& path : files.paths()) data_files += path.ends_with(".data");
  EXPECT_EQ(data_files, 1u);
  EXPECT_TRUE(harness.log().contains("event=file_removed"));
  EXPECT_TRUE(harness.log().contains("event=directory_removed"));
  // Appending continues in the same segment.
  ASSERT_TRUE(harness.put(kQueue, {run_of(11, 30)}).is_ok());
  EXPECT_EQ(harness.all(kQueue), expected(1, 30));
}

TEST(SegmentRecovery, TreatsAMissingSegmentAsSettled) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 4096);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 200)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
    harness.settle(kQueue, 1, 150);
    harness.executor().poll();
  }
  files.kill_process();
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.recovery().is_ok());
  EXPECT_TRUE(harness.log().contains("event=segment_was_removed"));
  harness.settle(kQueue, 1, 150);  // simulates WAL replay
  EXPECT_EQ(harness.all(kQueue), expected(151, 200));
}

TEST(SegmentRecovery, FinishesAnInterruptedRemoval) {
  FaultyFileSystem files;
  files.restore(small_disk());
  ASSERT_TRUE(files.remove(file(1, ".data")).is_ok());
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok());
  EXPECT_FALSE(files.exists(file(1, ".index")));
  EXPECT_EQ(harness.store().stored(kQueue).messages, 0u);
}

TEST(SegmentRecovery, PowerLossDuringDeletionDoesNotRestoreSettledMessages) {
  for (std::uint64_t nth = 1; nth <= 60; ++nth) {
    FaultyFileSystem files;
    files.restore(small_disk());
    SeededRandom random(nth);
    {
      StoreHarness harness(files);
      ASSERT_TRUE(harness.put(kQueue, {run_of(11, 120)}).is_ok());  // fills the segment
      // Settle the entire segment, which starts its deletion. The crash may undo this settlement,
      // which a real node would replay from the WAL. Messages 3 and 4 must stay settled, because
      // only the index file records their settlement.
      harness.settle(kQueue, 1, harness.store().table(kQueue)->segments()[0]->last().value);
      files.halt_at(2 + nth % 3);
      harness.executor().poll();
    }
    files.crash(random);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok());
    for (const auto& [sequence, body] : harness.all(kQueue)) {
      EXPECT_TRUE(sequence != 3 && sequence != 4) << "nth " << nth;
    }
  }
}

TEST(SegmentRecovery, ReportsMessagesLostFromATruncatedSegment) {
  for (const bool sealed : {false, true}) {
    FaultyFileSystem files;
    if (sealed) {
      StoreHarness harness(files, 4096);
      ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10, 1000)}).is_ok());
      ASSERT_TRUE(harness.checkpoint().is_ok());
      ASSERT_EQ(harness.store().table(kQueue)->segments()[0]->state, SegmentState::kSealed);
    } else {
      files.restore(small_disk());
    }
    const std::string path = file(1, ".data");
    const std::string content = files.content(path);
    files.set_content(path, content.substr(0, content.find(body_of(2, sealed ? 1000 : 0))));
    StoreHarness harness(files, 4096);
    ASSERT_TRUE(harness.recovery().is_ok());
    EXPECT_TRUE(harness.log().contains("event=segment_too_short"));
    const auto all = harness.all(kQueue);
    const auto corrupt = std::count_if(
        all.begin(), all.end(), [](const auto& message) { return message.second == "CORRUPT"; });
    EXPECT_GT(corrupt, 0);
    EXPECT_TRUE(harness.log().contains("damaged_messages=" + std::to_string(corrupt))) << corrupt;
    EXPECT_EQ(all[0].second, body_of(1, sealed ? 1000 : 0));
  }
}

TEST(SegmentRecovery, RebuildsALostIndexOfMessagesThatWereAllUnsettled) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const std::string before = files.content(file(1, ".index"));
  ASSERT_TRUE(files.remove(file(1, ".index")).is_ok());
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok());
  EXPECT_EQ(harness.all(kQueue), expected(1, 10));
  EXPECT_EQ(files.content(file(1, ".index")), before);
  EXPECT_TRUE(harness.log().contains("WARN event=index_rebuilt queue=a/b queue_id=7"));
}

TEST(SegmentRecovery, RebuildingALostIndexLosesNoMessageEvenIfInterrupted) {
  const MemoryDisk::Image image = small_disk();
  bool interrupted = true;
  for (std::uint64_t nth = 1; interrupted; ++nth) {
    FaultyFileSystem files;
    files.restore(image);
    files.set_content(file(1, ".index"), "");
    files.halt_at(nth);
    interrupted = !StoreHarness(files).recovery().is_ok() && files.halted();
    SeededRandom random(nth);
    files.crash(random);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok()) << harness.recovery().message();
    EXPECT_EQ(harness.all(kQueue), expected(1, 10));
    EXPECT_TRUE(harness.log().contains("ERROR event=settled_messages_reappeared queue=a/b"));
    EXPECT_TRUE(harness.log().contains(" messages=2 "));
    EXPECT_FALSE(files.exists(file(1, ".index.new")));
  }
}

TEST(SegmentRecovery, ASecondDamageBeforeTheNextCheckpointLosesNoMessage) {
  FaultyFileSystem files;
  files.restore(small_disk());
  const std::string path = file(1, ".index");
  for (const std::uint32_t entries : {0u, 9u}) {
    files.set_content(path, files.content(path).substr(0, IndexEntry::file_offset(entries)));
    EXPECT_EQ(StoreHarness(files).all(kQueue), expected(1, 10));
  }
}

TEST(SegmentRecovery, IgnoresTheFlagsInAnotherQueuesIndex) {
  FaultyFileSystem files;
  files.restore(small_disk());
  {
    StoreHarness harness(files);
    ASSERT_TRUE(harness.put(QueueId{8}, {run_of(1, 10)}).is_ok());
    ASSERT_TRUE(harness.checkpoint(LogIndex{6}).is_ok());
  }
  files.set_content("/data/shards/3/queues/a%2Fb-8/" + segment_file_name(Sequence{1}, ".index"),
                    files.content(file(1, ".index")));
  EXPECT_EQ(StoreHarness(files).all(QueueId{8}), expected(1, 10));
}

TEST(SegmentRecovery, InfersLostFlagsFromTheCheckpointsValidCount) {
  const MemoryDisk::Image image = small_disk();
  const auto with_lost = [&](FaultyFileSystem& files, std::vector<std::uint32_t> ordinals) {
    files.restore(image);
    std::string index = files.content(file(1, ".index"));
    for (const std::uint32_t ordinal : ordinals) {
      index.replace(IndexEntry::file_offset(ordinal), IndexEntry::kSize, IndexEntry::kSize, '\0');
    }
    files.set_content(file(1, ".index"), index);
  };
  // Messages 3 and 4 are settled. The checkpoint records how many messages are unsettled. That
  // count lets recovery rebuild the damaged index entries, provided they are all settled or all
  // unsettled.
  for (const auto& lost : {std::vector<std::uint32_t>{2, 3}, {2}, {0}, {0, 1, 9}}) {
    FaultyFileSystem files;
    with_lost(files, lost);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok()) << harness.recovery().message();
    EXPECT_EQ(harness.all(kQueue), small_content());
  }
  FaultyFileSystem files;
  with_lost(files, {2, 5});
  auto redelivered = expected(1, 10);
  redelivered.erase(redelivered.begin() + 3);  // message 4 is still known to be settled
  EXPECT_EQ(StoreHarness(files).all(kQueue), redelivered);
}

TEST(SegmentRecovery, NoFlippedBitOfAnIndexChangesAnything) {
  const MemoryDisk::Image image = small_disk();
  FaultyFileSystem files;
  files.restore(image);
  const std::string before = files.content(file(1, ".index"));
  ASSERT_EQ(before.size(), IndexEntry::file_offset(10));
  for (std::uint64_t bit = 0; bit < before.size() * 8; ++bit) {
    files.restore(image);
    files.flip_bit(file(1, ".index"), bit);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok()) << "bit " << bit;
    EXPECT_EQ(harness.all(kQueue), small_content()) << "bit " << bit;
    EXPECT_EQ(files.content(file(1, ".index")), before) << "bit " << bit;
  }
}

TEST(SegmentRecovery, AFlippedBitOfTheDataCostsAtMostItsMessage) {
  const MemoryDisk::Image image = small_disk();
  FaultyFileSystem files;
  files.restore(image);
  const std::size_t size = files.content(file(1, ".data")).size();
  std::size_t found = 0;
  for (std::uint64_t bit = 0; bit < size * 8; bit += 3) {
    files.restore(image);
    files.flip_bit(file(1, ".data"), bit);
    StoreHarness harness(files);
    ASSERT_TRUE(harness.recovery().is_ok());
    const auto all = harness.all(kQueue);
    ASSERT_EQ(all.size(), small_content().size()) << "bit " << bit;
    std::size_t corrupt = 0;
    for (std::size_t i = 0; i < all.size(); ++i) {
      if (all[i] == small_content()[i]) continue;
      EXPECT_EQ(all[i].second, "CORRUPT") << "bit " << bit;
      ++corrupt;
    }
    EXPECT_LE(corrupt, 1u) << "bit " << bit;
    found += corrupt;
  }
  EXPECT_GT(found, 1000u);
}

TEST(SegmentRecovery, FindsTheOtherMessagesWhenDataAndIndexAreDamaged) {
  FaultyFileSystem files;
  files.restore(small_disk());
  const std::size_t body = files.content(file(1, ".data")).find(body_of(6));
  // Damage the record header, which precedes the message's header and body.
  files.flip_bit(file(1, ".data"), (body - 2 - MessageRecord::kSize + 16) * 8);
  files.flip_bit(file(1, ".index"), IndexEntry::file_offset(8) * 8);
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok());
  auto all = small_content();
  all[3].second = "CORRUPT";
  EXPECT_EQ(harness.all(kQueue), all);
}

TEST(SegmentRecovery, RefusesADamagedCheckpoint) {
  FaultyFileSystem files;
  files.restore(small_disk());
  files.flip_bit("/data/shards/3/checkpoint", 1000);
  StoreHarness harness(files);
  EXPECT_EQ(harness.recovery().code(), Code::kCorruption);
  EXPECT_NE(harness.recovery().message().find("/data/shards/3/checkpoint"), std::string::npos);
}

void swap_files(FaultyFileSystem& files, const std::string& one, const std::string& other) {
  ASSERT_TRUE(files.rename(one, one + ".kept"));
  ASSERT_TRUE(files.rename(other, one));
  ASSERT_TRUE(files.rename(one + ".kept", other));
}

/// Swaps two segments' files, expects recovery to refuse, swaps them back, and expects no loss.
void expect_refused_until_put_back(bool of_two_queues, bool with_indexes) {
  FaultyFileSystem files;
  const QueueId other_queue{8};
  const std::string other_directory = "/data/shards/3/queues/a%2Fb-8/";
  Sequence other{1};
  {
    StoreHarness harness(files, 8192);
    for (const QueueId queue : {kQueue, other_queue}) {
      ASSERT_TRUE(harness.put(queue, {run_of(1, 20, 1000)}).is_ok());
    }
    ASSERT_TRUE(harness.checkpoint().is_ok());
    const auto& segments = harness.store().table(kQueue)->segments();
    ASSERT_GT(segments.size(), 2u);
    if (!of_two_queues) other = segments[1]->first;
  }
  files.kill_process();
  const std::string& directory = of_two_queues ? other_directory : kDirectory;
  const auto exchange_them = [&] {
    swap_files(files, file(1, ".data"), directory + segment_file_name(other, ".data"));
    if (!with_indexes) return;
    swap_files(files, file(1, ".index"), directory + segment_file_name(other, ".index"));
  };
  exchange_them();
  {
    StoreHarness harness(files, 8192);
    ASSERT_EQ(harness.recovery().code(), Code::kCorruption);
    const std::string message = harness.recovery().message();
    EXPECT_NE(message.find(file(1, ".data") + ": is "), std::string::npos) << message;
    EXPECT_NE(message.find(of_two_queues ? "of queue 8 (see offset 16)"
                                         : "another segment of the same queue"),
              std::string::npos)
        << message;
    EXPECT_NE(message.find("move them back"), std::string::npos) << message;
  }
  files.kill_process();
  exchange_them();
  StoreHarness harness(files, 8192);
  ASSERT_TRUE(harness.recovery().is_ok());
  EXPECT_EQ(harness.all(kQueue), expected(1, 20, 1000));
  EXPECT_EQ(harness.all(other_queue), expected(1, 20, 1000));
}

TEST(SegmentRecovery, RefusesSwappedDataFiles) {
  for (const bool of_two_queues : {true, false}) {
    for (const bool with_indexes : {true, false}) {
      SCOPED_TRACE(std::to_string(of_two_queues) + std::to_string(with_indexes));
      expect_refused_until_put_back(of_two_queues, with_indexes);
    }
  }
}

TEST(SegmentRecovery, DoesNotReadMessages) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 1 << 20);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 2000, 1000)}).is_ok());  // spans several segments
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  files.kill_process();
  files.fail_path(".data", FaultyFileSystem::kRead, Code::kIoError);
  StoreHarness harness(files, 1 << 20);
  EXPECT_TRUE(harness.recovery().is_ok());
  EXPECT_EQ(harness.store().stored(kQueue).messages, 2000u);
}

TEST(Checkpoint, FailsOnAFullDiskAndSucceedsOnceSpaceIsFreed) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 100)}).is_ok());
  harness.settle(kQueue, 5, 7);
  files.set_capacity(files.used_bytes());
  EXPECT_EQ(harness.checkpoint(LogIndex{1}, std::string(5000, 's')).code(), Code::kNoSpace);
  files.set_capacity(1ull << 40);
  ASSERT_TRUE(harness.checkpoint(LogIndex{2}).is_ok());
  files.kill_process();
  StoreHarness next(files, 4096);
  EXPECT_EQ(next.shards()[0].applied, LogIndex{2});
  auto all = expected(1, 100);
  all.erase(all.begin() + 4, all.begin() + 7);
  EXPECT_EQ(next.all(kQueue), all);
}

TEST(Checkpoint, FailsWhenAnIncludedStoreFails) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  ASSERT_TRUE(harness.checkpoint(LogIndex{1}).is_ok());
  files.fail_path(".data", FaultyFileSystem::kWrite, Code::kNoSpace, 1);
  Status stored;
  harness.store().store(StoreHarness::kShard, kQueue, {run_of(11, 20)},
                        [&](const Status& status) { stored = status; });
  EXPECT_EQ(harness.checkpoint(LogIndex{2}).code(), Code::kNoSpace);
  EXPECT_EQ(stored.code(), Code::kNoSpace);
  ASSERT_TRUE(harness.put(kQueue, {run_of(11, 20)}).is_ok());
  ASSERT_TRUE(harness.checkpoint(LogIndex{3}).is_ok());
  files.kill_process();
  StoreHarness next(files, 1 << 20);
  EXPECT_EQ(next.all(kQueue), expected(1, 20));
}

TEST(Checkpoint, WritesQueueStat) {
  FaultyFileSystem files;
  files.restore(small_disk());
  EXPECT_EQ(files.content(kDirectory + "queue_stat"), "10\t8\n");
}

TEST(Checkpoint, SealsFullSegments) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 100)}).is_ok());
  ASSERT_TRUE(harness.checkpoint().is_ok());
  const auto& segments = harness.store().table(kQueue)->segments();
  ASSERT_GT(segments.size(), 1u);
  for (std::size_t i = 0; i + 1 < segments.size(); ++i) {
    EXPECT_EQ(segments[i]->state, SegmentState::kSealed);
    const std::string data = files.content(file(segments[i]->first.value, ".data"));
    ASSERT_EQ(data.size(), segments[i]->data_bytes);
    const auto footer =
        SegmentFooter::decode(std::string_view(data).substr(data.size() - SegmentFooter::kSize));
    ASSERT_TRUE(footer.is_ok());
    EXPECT_EQ(footer->messages, segments[i]->messages());
    EXPECT_EQ(footer->last, segments[i]->last());
  }
  EXPECT_EQ(segments.back()->state, SegmentState::kActive);
}

TEST(Checkpoint, SyncsManyQueuesAtOnceAndDurably) {
  FaultyFileSystem files;
  SeededRandom random(1);
  {
    StoreHarness harness(files, 4096);
    for (std::uint64_t queue = 1; queue <= 300; ++queue) {
      ASSERT_TRUE(harness.put(QueueId{queue}, {run_of(1, 2)}).is_ok());
    }
    const std::uint64_t before = files.calls(FaultyFileSystem::kSync);
    ASSERT_TRUE(harness.checkpoint().is_ok());
    EXPECT_LT(files.calls(FaultyFileSystem::kSync) - before, 10u);
  }
  files.crash(random);
  StoreHarness harness(files, 4096);
  for (std::uint64_t queue = 1; queue <= 300; ++queue) {
    EXPECT_EQ(harness.all(QueueId{queue}), expected(1, 2));
  }
}

TEST(Checkpoint, SyncsSegmentsThatWereClosedMeanwhile) {
  FaultyFileSystem files;
  files.set_content("/data/identity", "");  // creates /data durably, so that it survives the crash
  SeededRandom random(1);
  {
    StoreHarness harness(files, 4096);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 2)}).is_ok());
    // Write to enough other queues to evict kQueue's segment from the cache of open files.
    for (std::uint64_t queue = 1001; queue <= 1200; ++queue) {
      harness.store().store(ShardId{4}, QueueId{queue}, {run_of(1, 2)}, [](const Status&) {});
    }
    harness.executor().poll();
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  files.crash(random);
  StoreHarness harness(files, 4096);
  EXPECT_EQ(harness.all(kQueue), expected(1, 2));
}

TEST(Checkpoint, AFailedSyncOfASegmentIsFatal) {
  for (const char* path : {".data", ".index", "/queues"}) {
    FaultyFileSystem files;
    StoreHarness harness(files, 4096);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
    files.fail_path(path, FaultyFileSystem::kSync | FaultyFileSystem::kSyncDirectory,
                    Code::kIoError);
    EXPECT_FALSE(harness.checkpoint().is_ok());
    EXPECT_EQ(harness.fatal().size(), 1u) << path;
  }
}

}  // namespace
}  // namespace segue::storage
