#include "storage/store/segment_store.h"

#include <gtest/gtest.h>

#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

std::size_t count_files_with(const FaultyFileSystem& files, std::string_view part) {
  std::size_t count = 0;
  for (const std::string& path : files.paths()) count += path.find(part) != std::string::npos;
  return count;
}

TEST(SegmentStore, LoadsStoredMessages) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10), run_of(11, 12)}).is_ok());
  ASSERT_TRUE(harness.put(kQueue, {run_of(13, 40)}).is_ok());
  EXPECT_EQ(harness.all(kQueue), expected(1, 40));
  const StoredQueue stored = harness.store().stored(kQueue);
  EXPECT_EQ(stored.messages, 40u);
  EXPECT_EQ(stored.first_valid, Sequence{1});
  EXPECT_EQ(stored.last_stored, Sequence{40});
  std::uint64_t bytes = 0;
  for (const auto& [sequence, body] : expected(1, 40)) bytes += body.size();
  EXPECT_EQ(stored.body_bytes, bytes);
}

TEST(SegmentStore, KeepsHeadersAndMakesOneBatchOfNeighbours) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 30)}).is_ok());
  ASSERT_TRUE(harness.put(kQueue, {run_of(31, 60)}).is_ok());
  const auto loaded = harness.get(kQueue, 1);
  ASSERT_EQ(loaded->runs.size(), 1u);
  EXPECT_EQ(loaded->runs[0].count, 60u);
  for (std::uint32_t i = 0; i < 60; ++i) {
    const auto& batch = *loaded->runs[0].batch;
    EXPECT_EQ(batch.header(i), "h" + std::to_string(batch.body_size(i) % 3));
  }
}

TEST(SegmentStore, RollsAtTheSegmentSize) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 200)}).is_ok());
  EXPECT_GT(count_files_with(files, ".data"), 3u);
  EXPECT_EQ(count_files_with(files, ".data"), harness.store().table(kQueue)->segments().size());
  EXPECT_EQ(harness.all(kQueue), expected(1, 200));
  for (const auto& segment : harness.store().table(kQueue)->segments()) {
    EXPECT_LE(segment->data_bytes + SegmentFooter::kSize, 4096u);
  }
}

TEST(SegmentStore, AcceptsAMessageLargerThanASegment) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 2), run_of(3, 3, 3'000'000), run_of(4, 5)}).is_ok());
  const auto all = harness.all(kQueue);
  ASSERT_EQ(all.size(), 5u);
  EXPECT_EQ(all[2].second, body_of(3, 3'000'000));
  EXPECT_EQ(all[4].second, body_of(5));
}

TEST(SegmentStore, SettlesImmediatelyAndPreservesSequenceGaps) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {run_of(5, 6), run_of(9, 9), run_of(100, 103)}).is_ok());
  const auto settled = [&](std::uint64_t first, std::uint64_t last) {
    return harness.store().settle(kQueue, Sequence{first}, Sequence{last});
  };
  EXPECT_EQ(settled(1, 5), body_of(5).size());
  EXPECT_EQ(settled(7, 8), 0u);  // messages 7 and 8 were never stored
  EXPECT_EQ(settled(101, 102), body_of(101).size() + body_of(102).size());
  EXPECT_EQ(settled(101, 101), 0u);  // already settled
  EXPECT_EQ(harness.store().settle(QueueId{99}, Sequence{1}, Sequence{9}), 0u);
  std::vector<std::uint64_t> left;
  for (const auto& [sequence, body] : harness.all(kQueue)) left.push_back(sequence);
  EXPECT_EQ(left, (std::vector<std::uint64_t>{6, 9, 100, 103}));
  EXPECT_EQ(harness.store().stored(kQueue).messages, 4u);
  EXPECT_EQ(harness.store().stored(kQueue).first_valid, Sequence{6});
  const std::uint64_t rest = harness.store().stored(kQueue).body_bytes;
  EXPECT_EQ(settled(1, 1000), rest);
  EXPECT_EQ(harness.store().stored(kQueue).body_bytes, 0u);
}

TEST(SegmentStore, OmitsMessagesSettledDuringALoad) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  std::optional<LoadedMessages> loaded;
  harness.store().load(kQueue, Sequence{1}, Sequence{10}, 1 << 20,
                       [&](Result<LoadedMessages> result) { loaded = *result; });
  ASSERT_TRUE(harness.executor().step());  // the read is done, but its callback has not run
  harness.settle(kQueue, 4, 5);
  harness.poll_until([&] { return loaded.has_value(); });
  ASSERT_EQ(loaded->runs.size(), 2u);
  EXPECT_EQ(loaded->runs[0].last(), Sequence{3});
  EXPECT_EQ(loaded->runs[1].first, Sequence{6});
  EXPECT_EQ(loaded->scanned_through, Sequence{10});
}

TEST(SegmentStore, ContinuesALoadWhoseMessagesWereAllSettled) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 100)}).is_ok());
  std::optional<LoadedMessages> loaded;
  harness.store().load(kQueue, Sequence{1}, Sequence{100}, 100,
                       [&](Result<LoadedMessages> result) { loaded = *result; });
  harness.settle(kQueue, 1, 90);  // deletes several segments
  harness.poll_until([&] { return loaded.has_value(); });
  ASSERT_FALSE(loaded->runs.empty());
  EXPECT_EQ(loaded->runs[0].first, Sequence{91});
}

TEST(SegmentStore, DoesNotLoadUnwrittenMessages) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 5)}).is_ok());
  bool stored = false;
  harness.store().store(StoreHarness::kShard, kQueue, {run_of(6, 9)},
                        [&](const Status&) { stored = true; });
  std::optional<LoadedMessages> loaded;
  harness.store().load(kQueue, Sequence{1}, Sequence{100}, 1 << 20,
                       [&](Result<LoadedMessages> result) { loaded = *result; });
  ASSERT_TRUE(harness.executor().step());  // runs the load, which overtakes the earlier store
  harness.poll_until([&] { return loaded.has_value(); });
  EXPECT_EQ(loaded->runs[0].last(), Sequence{5});
  EXPECT_EQ(loaded->scanned_through, Sequence{5});
  harness.poll_until([&] { return stored; });
  EXPECT_EQ(harness.get(kQueue, 6)->runs[0].count, 4u);
}

TEST(SegmentStore, RemovesSegmentsWithoutValidMessages) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 200)}).is_ok());
  const std::size_t before = count_files_with(files, ".data");
  harness.settle(kQueue, 1, 150);
  harness.executor().poll();
  EXPECT_LT(count_files_with(files, ".data"), before);
  EXPECT_EQ(count_files_with(files, ".data"), count_files_with(files, ".index"));
  EXPECT_EQ(harness.all(kQueue), expected(151, 200));
  harness.settle(kQueue, 151, 200);
  ASSERT_TRUE(harness.checkpoint().is_ok());
  harness.executor().poll();
  EXPECT_EQ(count_files_with(files, "/queues/"), 0u);
  EXPECT_EQ(harness.store().stored(kQueue).messages, 0u);
  // The queue still accepts messages after its directory was deleted.
  ASSERT_TRUE(harness.put(kQueue, {run_of(201, 210)}).is_ok());
  EXPECT_EQ(harness.all(kQueue), expected(201, 210));
}

TEST(SegmentStore, RollsBackAFailedStoreAndAcceptsARetry) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 20)}).is_ok());
  const StoredQueue before = harness.store().stored(kQueue);
  files.set_capacity(files.used_bytes() + 5000);
  std::vector<Status> results;
  const auto note = [&](const Status& status) { results.push_back(status); };
  harness.store().store(StoreHarness::kShard, kQueue, {run_of(21, 200)}, note);
  harness.store().store(StoreHarness::kShard, kQueue, {run_of(201, 210)},
                        note);  // fails because the preceding store() fails
  harness.settle(kQueue, 15, 25);
  harness.poll_until([&] { return results.size() == 2; });
  EXPECT_EQ(results[0].code(), Code::kNoSpace);
  EXPECT_EQ(results[1].code(), Code::kNoSpace);
  EXPECT_EQ(harness.store().stored(kQueue).messages, 14u);
  EXPECT_EQ(harness.store().stored(kQueue).last_stored, before.last_stored);
  EXPECT_EQ(harness.store().stored(kQueue).disk_bytes, before.disk_bytes);
  EXPECT_EQ(harness.all(kQueue), expected(1, 14));
  files.set_capacity(1ull << 40);
  ASSERT_TRUE(harness.put(kQueue, {run_of(26, 210)}).is_ok());
  auto all = expected(1, 14);
  for (const auto& message : expected(26, 210)) all.push_back(message);
  EXPECT_EQ(harness.all(kQueue), all);
}

TEST(SegmentStore, EndsPendingCallsOfADeletedQueueWithNotFound) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 20)}).is_ok());
  std::vector<Code> results;
  harness.store().store(StoreHarness::kShard, kQueue, {run_of(21, 30)},
                        [&](const Status& status) { results.push_back(status.code()); });
  harness.store().load(
      kQueue, Sequence{1}, Sequence{20}, 100,
      [&](const Result<LoadedMessages>& result) { results.push_back(result.status().code()); });
  harness.store().drop_queue(kQueue);
  harness.poll_until([&] { return results.size() == 2; });
  EXPECT_EQ(results, (std::vector<Code>{Code::kNotFound, Code::kNotFound}));
  EXPECT_EQ(count_files_with(files, "/queues/"), 0u);
  EXPECT_EQ(harness.store().stored(kQueue).messages, 0u);
}

TEST(SegmentStore, ReportsACorruptRecordAndLoadsTheOthers) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  const std::string path = "/data/shards/3/queues/a%2Fb-7/00000000000000000001.data";
  const std::size_t at = files.content(path).find(body_of(4));
  ASSERT_NE(at, std::string::npos);
  files.flip_bit(path, at * 8);
  const auto loaded = harness.get(kQueue, 1);
  EXPECT_EQ(loaded->corrupt, std::vector<Sequence>{Sequence{4}});
  EXPECT_EQ(loaded->scanned_through, Sequence{1'000'000});
  EXPECT_TRUE(harness.log().contains("event=message_corrupt queue=a/b queue_id=7 sequence=4"));
  auto all = expected(1, 10);
  all[3].second = "CORRUPT";
  EXPECT_EQ(harness.all(kQueue), all);
}

TEST(SegmentStore, RepairsADamagedIndexWhenItIsRead) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  const std::string path = "/data/shards/3/queues/a%2Fb-7/00000000000000000001.index";
  const std::string before = files.content(path);
  files.flip_bit(path, (IndexEntry::file_offset(4) + 5) * 8);
  EXPECT_EQ(harness.all(kQueue), expected(1, 10));
  EXPECT_EQ(files.content(path), before);
}

TEST(SegmentStore, IdleQueuesCostNoOpenFiles) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  for (std::uint64_t queue = 1; queue <= 1000; ++queue) {
    ASSERT_TRUE(harness.put(QueueId{queue}, {run_of(1, 2)}).is_ok());
  }
  EXPECT_LE(harness.store().worker().files.open_count(), 128u);
  EXPECT_EQ(harness.all(QueueId{1}), expected(1, 2));
}

}  // namespace
}  // namespace segue::storage
