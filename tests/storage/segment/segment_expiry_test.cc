// Tests arrival times in segments and scans for expired messages.
#include <gtest/gtest.h>

#include <cstdio>
#include <map>
#include <random>

#include "segue/v1/types.pb.h"
#include "storage/gc/compactor.h"
#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

/// Builds consecutive messages from sequence `first`, one per TTL in `expirations`. -1 means no
/// TTL.
MessageRun timed_run(std::uint64_t first, std::int64_t arrived_ms,
                     const std::vector<std::int64_t>& expirations) {
  MessageBatchBuilder builder;
  std::string bodies;
  for (std::size_t i = 0; i < expirations.size(); ++i) {
    v1::MessageHeader header;
    header.set_routing_key("k");
    if (expirations[i] >= 0) {
      header.mutable_properties()->set_expiration(std::to_string(expirations[i]));
    }
    const std::string body = body_of(first + i);
    builder.add(header.SerializeAsString(), SharedBytes::from(body));
    bodies += body;
  }
  const auto batch = MessageBatch::parse(SharedBytes::from(builder.take().batch),
                                         SharedBytes::from(std::move(bodies)))
                         .value();
  return {Sequence{first}, batch, 0, batch->count(), arrived_ms};
}

ExpiryScan scan_at(std::int64_t now_ms, std::int64_t ttl_ms = kNoExpiration,
                   std::uint64_t from = 1) {
  ExpiryScan scan;
  scan.rule = {ttl_ms};
  scan.now_ms = now_ms;
  scan.from = Sequence{from};
  return scan;
}

/// Repeats the scan until it is complete, and returns all expired sequences.
std::vector<std::uint64_t> expired(StoreHarness& harness, ExpiryScan scan) {
  std::vector<std::uint64_t> sequences;
  for (bool more = true; more;) {
    std::optional<Result<ExpiredMessages>> found;
    harness.store().find_expired(
        kQueue, scan, [&](Result<ExpiredMessages> result) { found = std::move(result); });
    harness.poll_until([&] { return found.has_value(); });
    EXPECT_TRUE(found->is_ok()) << found->status().to_string();
    if (!found->is_ok()) return sequences;
    for (const NumberRange& range : (*found)->ranges) {
      for (std::uint64_t s = range.first; s <= range.last; ++s) sequences.push_back(s);
    }
    more = (*found)->more;
    scan.from = (*found)->scanned_through.next();
  }
  return sequences;
}

bool due(StoreHarness& harness, const ExpiryScan& scan) {
  const SegmentTable* const table = harness.store().table(kQueue);
  return table != nullptr && table->any_expired(scan);
}

/// Loads all messages and returns their arrival times by sequence.
std::map<std::uint64_t, std::int64_t> arrivals(StoreHarness& harness) {
  std::map<std::uint64_t, std::int64_t> found;
  for (std::uint64_t from = 1; from < 1000;) {
    const auto loaded = harness.get(kQueue, from, 1000);
    EXPECT_TRUE(loaded.is_ok());
    if (!loaded.is_ok()) break;
    for (const MessageRun& run : loaded->runs) {
      for (std::uint32_t i = 0; i < run.count; ++i) found[run.first.value + i] = run.arrived_ms;
    }
    from = loaded->scanned_through.value + 1;
  }
  return found;
}

std::size_t segments(StoreHarness& harness) {
  return harness.store().table(kQueue)->segments().size();
}

TEST(SegmentExpiry, AHeadScanStopsAtTheFirstMessageThatHasNotExpired) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {10, 20, 90, 30, -1})}).is_ok());
  const SegmentTable& table = *harness.store().table(kQueue);
  EXPECT_EQ(table.next_expiry_ms(scan_at(505)), 510);
  ExpiryScan scan = scan_at(540);
  scan.head_only = true;
  std::optional<ExpiredMessages> found;
  harness.store().find_expired(kQueue, scan,
                               [&](const Result<ExpiredMessages>& result) { found = *result; });
  harness.poll_until([&] { return found.has_value(); });
  EXPECT_EQ(found->ranges, (std::vector<NumberRange>{{1, 2}}));
  EXPECT_EQ(found->scanned, 3u);
  EXPECT_EQ(found->next_ms, 590);
  EXPECT_EQ(expired(harness, scan_at(540)), (std::vector<std::uint64_t>{1, 2, 4}));
  EXPECT_EQ(table.next_expiry_ms(scan_at(540)), 590);
}

TEST(SegmentExpiry, ArrivalTimesSurviveARestart) {
  FaultyFileSystem files;
  const std::map<std::uint64_t, std::int64_t> expected{{1, 500}, {2, 500}, {3, 700}, {4, 0}};
  {
    StoreHarness harness(files);
    ASSERT_TRUE(
        harness.put(kQueue, {timed_run(1, 500, {-1, 30}), timed_run(3, 700, {-1}), run_of(4, 4)})
            .is_ok());
    EXPECT_EQ(arrivals(harness), expected);
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  StoreHarness harness(files);
  ASSERT_TRUE(harness.recovery().is_ok()) << harness.recovery().to_string();
  EXPECT_EQ(arrivals(harness), expected);
  EXPECT_EQ(harness.store().table(kQueue)->segments()[0]->expires_ms(scan_at(0).rule), 530);
  EXPECT_EQ(expired(harness, scan_at(529)), (std::vector<std::uint64_t>{}));
  EXPECT_EQ(expired(harness, scan_at(530)), (std::vector<std::uint64_t>{2}));
  // Messages appended to the recovered segment are still stored with their arrival time and TTL.
  ASSERT_TRUE(harness.put(kQueue, {timed_run(5, 800, {1})}).is_ok());
  EXPECT_EQ(expired(harness, scan_at(801)), (std::vector<std::uint64_t>{2, 5}));
}

TEST(SegmentExpiry, UsesTheUntimedFormatUntilAMessageHasAnArrivalTime) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  const Segment& plain = *harness.store().table(kQueue)->segments()[0];
  EXPECT_FALSE(plain.timed);
  EXPECT_EQ(plain.disk_bytes(), plain.data_bytes + IndexEntry::file_offset(10));
  // The first message with an arrival time starts a new segment in the "timed" format, which stores
  // arrival times. That segment also accepts messages without one.
  ASSERT_TRUE(harness.put(kQueue, {timed_run(11, 500, {-1}), run_of(12, 20)}).is_ok());
  ASSERT_TRUE(harness.put(kQueue, {timed_run(21, 600, {7}), run_of(22, 30)}).is_ok());
  EXPECT_EQ(segments(harness), 2u);
  EXPECT_TRUE(harness.store().table(kQueue)->segments()[1]->timed);
}

TEST(SegmentExpiry, ScansOnlySegmentsThatAreDue) {
  FaultyFileSystem files;
  StoreHarness harness(files, 4096);
  for (std::uint64_t first = 1; first < 300; first += 10) {
    ASSERT_TRUE(harness
                    .put(kQueue, {timed_run(first, static_cast<std::int64_t>(first) * 100,
                                            std::vector<std::int64_t>(10, 1000))})
                    .is_ok());
  }
  ASSERT_GT(segments(harness), 3u);
  EXPECT_FALSE(due(harness, scan_at(1099)));
  EXPECT_TRUE(due(harness, scan_at(1100)));
  std::vector<std::uint64_t> first_ten;
  for (std::uint64_t s = 1; s <= 10; ++s) first_ten.push_back(s);
  EXPECT_EQ(expired(harness, scan_at(1100)), first_ten);
  // Messages already reported as expired trigger no further scan unless a rescan is requested.
  EXPECT_FALSE(due(harness, scan_at(1100)));
  ExpiryScan again = scan_at(1100);
  again.rescan_first = Sequence{3};
  again.rescan_last = Sequence{4};
  EXPECT_TRUE(due(harness, again));
  EXPECT_EQ(expired(harness, again), first_ten);
  harness.settle(kQueue, 1, 10);
  EXPECT_FALSE(due(harness, scan_at(2099)));
  EXPECT_TRUE(due(harness, scan_at(2100)));
}

TEST(SegmentExpiry, UsesTheQueueTtlInEffectAtScanTime) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {-1, 30, 900})}).is_ok());
  EXPECT_EQ(expired(harness, scan_at(599, 100)), (std::vector<std::uint64_t>{2}));
  EXPECT_EQ(expired(harness, scan_at(600, 100)), (std::vector<std::uint64_t>{1, 2, 3}));
}

TEST(SegmentExpiry, ASegmentWithSeveralQueueTtlsDoesNotStayDue) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {-1, -1, -1})}).is_ok());
  ExpiryScan scan = scan_at(600, 5000);
  scan.rule.earlier = {{Sequence{2}, 9000}, {Sequence{3}, 100}};
  EXPECT_EQ(expired(harness, scan), (std::vector<std::uint64_t>{2}));
  EXPECT_EQ(harness.store().table(kQueue)->next_expiry_ms(scan), 5500);
}

TEST(SegmentExpiry, TracksALowerBoundOnTheNextExpiry) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  const auto expires = [&](std::int64_t ttl_ms) {
    return harness.store().table(kQueue)->segments()[0]->expires_ms(scan_at(0, ttl_ms).rule);
  };
  ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {-1, 30, 900})}).is_ok());
  EXPECT_EQ(expires(kNoExpiration), 530);
  EXPECT_EQ(expires(10), 510);
  // The segment's earliest expiry time keeps its old value during the scan, and is updated when the
  // scan completes.
  std::optional<Result<ExpiredMessages>> found;
  harness.store().find_expired(kQueue, scan_at(530),
                               [&](Result<ExpiredMessages> result) { found = std::move(result); });
  EXPECT_EQ(expires(kNoExpiration), 530);
  harness.poll_until([&] { return found.has_value(); });
  EXPECT_EQ(expires(kNoExpiration), 1400);
  harness.settle(kQueue, 2, 3);
  EXPECT_EQ(expired(harness, scan_at(1400)), (std::vector<std::uint64_t>{}));
  EXPECT_EQ(expires(kNoExpiration), kNever);
}

TEST(SegmentExpiry, MessagesThatWereStoredWithoutATtlNeverExpire) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 5)}).is_ok());
  EXPECT_FALSE(due(harness, scan_at(kNever - 1, 100)));
  EXPECT_EQ(expired(harness, scan_at(kNever - 1, 100)), (std::vector<std::uint64_t>{}));
}

TEST(SegmentExpiry, RebuildsADamagedIndexWithItsArrivalTimes) {
  FaultyFileSystem files;
  std::string index;
  {
    StoreHarness harness(files);
    ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {-1, 30, 900, 40})}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
    harness.settle(kQueue, 3, 3);
    ASSERT_TRUE(harness.checkpoint(LogIndex{2}).is_ok());
  }
  for (const std::string& path : files.paths()) {
    if (path.ends_with(".index")) index = path;
  }
  const std::uint64_t bits = 8 * IndexEntry::file_offset(4, true);
  for (std::uint64_t bit = 0; bit < bits; bit += 13) {
    files.flip_bit(index, bit);
    {
      StoreHarness harness(files);
      ASSERT_TRUE(harness.recovery().is_ok()) << bit << ": " << harness.recovery().to_string();
      EXPECT_EQ(expired(harness, scan_at(600, 1000)), (std::vector<std::uint64_t>{2, 4})) << bit;
      EXPECT_EQ(harness.store().stored(kQueue).messages, 3u) << bit;
    }
  }
}

TEST(SegmentExpiry, RebuildsADamagedIndexDuringAScan) {
  FaultyFileSystem files;
  StoreHarness harness(files);
  ASSERT_TRUE(harness.put(kQueue, {timed_run(1, 500, {-1, 30, 900, 40})}).is_ok());
  for (const std::string& path : files.paths()) {
    if (path.ends_with(".index")) files.flip_bit(path, 8 * IndexEntry::file_offset(1, true) + 140);
  }
  EXPECT_EQ(expired(harness, scan_at(600)), (std::vector<std::uint64_t>{2, 4}));
}

TEST(SegmentExpiry, MatchesAModelUnderRandomOperations) {
  for (std::uint32_t seed = 1; seed <= 40; ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    std::mt19937 random(seed);
    const auto below = [&](std::uint32_t limit) { return random() % limit; };
    struct Message {
      std::int64_t arrived;
      std::int64_t own;
    };
    std::map<std::uint64_t, Message> model;
    FaultyFileSystem files;
    auto harness = std::make_unique<StoreHarness>(files, 2048);
    std::uint64_t next = 1;
    std::int64_t now = 1000;
    for (int step = 0; step < 60; ++step) {
      now += below(200);
      switch (below(5)) {
        case 0:
        case 1: {
          std::vector<std::int64_t> expirations(1 + below(20));
          for (auto& own : expirations) own = below(3) == 0 ? -1 : static_cast<int>(below(2000));
          for (std::size_t i = 0; i < expirations.size(); ++i) {
            model[next + i] = {now, expirations[i]};
          }
          ASSERT_TRUE(harness->put(kQueue, {timed_run(next, now, expirations)}).is_ok());
          next += expirations.size() + below(3);
          break;
        }
        case 2: {
          const std::uint64_t first = below(static_cast<std::uint32_t>(next));
          const std::uint64_t last = first + below(10);
          harness->settle(kQueue, first, last);
          model.erase(model.lower_bound(first), model.upper_bound(last));
          break;
        }
        case 3:
          ASSERT_TRUE(harness->checkpoint(LogIndex{static_cast<std::uint64_t>(step) + 1}).is_ok());
          if (below(2) == 0) {
            harness.reset();
            harness = std::make_unique<StoreHarness>(files, 2048);
            ASSERT_TRUE(harness->recovery().is_ok());
          }
          break;
        default: {
          // A queue's TTL can change between scans.
          const std::int64_t ttl = below(2) == 0 ? kNoExpiration : 500 + below(1000);
          ExpiryScan scan = scan_at(now, ttl);
          scan.max_ranges = 1 + below(5);
          // Sometimes request a full rescan, as after a requeue.
          scan.rescan_last = Sequence{below(4) == 0 ? next : 0};
          std::vector<std::uint64_t> expected;
          for (const auto& [sequence, message] : model) {
            if (scan.rule.due(Sequence{sequence}, message.arrived, message.own) <= now) {
              expected.push_back(sequence);
            }
          }
          EXPECT_EQ(expired(*harness, scan), expected) << "seed " << seed << ", step " << step;
          for (const std::uint64_t sequence : expected) {
            harness->settle(kQueue, sequence, sequence);
            model.erase(sequence);
          }
        }
      }
    }
  }
}

}  // namespace
}  // namespace segue::storage
