// Damaged messages are quarantined, and the remaining messages stay readable.
#include "storage/segment/quarantine.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {
namespace {

constexpr const char* kQuarantinePath = "/data/quarantine";

std::string data_file(std::uint64_t first) {
  return "shards/3/queues/a%2Fb-7/" + segment_file_name(SegmentName(Sequence{first}), ".data");
}

QuarantineRecord quarantined(std::uint64_t sequence, std::string bytes = "as found") {
  return {ShardId{3}, kQueue, "a/b", Sequence{sequence}, data_file(1), 64, std::move(bytes)};
}

std::vector<QuarantineRecord> content(FileSystem& files, QuarantineScan* scan = nullptr) {
  std::vector<QuarantineRecord> records;
  auto done = scan_quarantine(files, kQuarantinePath,
                              [&](const QuarantineRecord& found) { records.push_back(found); });
  EXPECT_TRUE(done.is_ok());
  if (scan != nullptr) *scan = *done;
  return records;
}

class QuarantineTest : public ::testing::Test {
 protected:
  QuarantineTest() { files_.set_content("/data/identity", ""); }

  std::size_t lines_with(std::string_view text) const {
    return static_cast<std::size_t>(
        std::count_if(logger_.lines().begin(), logger_.lines().end(),
                      [&](const std::string& line) { return line.find(text) != line.npos; }));
  }

  FaultyFileSystem files_;
  CaptureLogger logger_;
  int fatal_ = 0;
  SegmentContext context_{files_, logger_.logger(), "/data", 4096,
                          [this](const Status&) { ++fatal_; }};
};

TEST_F(QuarantineTest, SavesEachMessageOnceAcrossRestarts) {
  {
    Quarantine quarantine(context_);
    ASSERT_TRUE(quarantine.load().is_ok());
    EXPECT_TRUE(quarantine.set_aside({quarantined(4), quarantined(5, "")}).empty());
    EXPECT_TRUE(quarantine.set_aside({quarantined(4)}).empty());
    EXPECT_EQ(quarantine.count(), 2u);
    EXPECT_EQ(quarantine.found(), 2u);
  }
  SeededRandom random(1);
  files_.crash(random);  // the quarantine file was synced, so it survives
  Quarantine quarantine(context_);
  ASSERT_TRUE(quarantine.load().is_ok());
  EXPECT_EQ(quarantine.count(), 2u);
  EXPECT_TRUE(quarantine.set_aside({quarantined(5), quarantined(6)}).empty());
  EXPECT_EQ(quarantine.found(), 1u);
  EXPECT_EQ(content(files_),
            (std::vector<QuarantineRecord>{quarantined(4), quarantined(5, ""), quarantined(6)}));
  EXPECT_TRUE(
      logger_.contains("event=message_corrupt queue=a/b queue_id=7 sequence=4 "
                       "path=/data/" +
                       data_file(1) + " offset=64 bytes=8 set_aside=/data/quarantine"));
}

TEST_F(QuarantineTest, RejectsRecordsBeyondTheSizeLimit) {
  const std::uint64_t room = 2 * quarantined(1).record_bytes();
  Quarantine quarantine(context_, room + 10);
  ASSERT_TRUE(quarantine.load().is_ok());
  EXPECT_EQ(quarantine.set_aside({quarantined(1), quarantined(2, std::string(1000, 'x')),
                                  quarantined(3), quarantined(4)}),
            (std::vector<Sequence>{Sequence{2}, Sequence{4}}));
  EXPECT_EQ(quarantine.set_aside({quarantined(5)}), std::vector<Sequence>{Sequence{5}});
  EXPECT_EQ(quarantine.set_aside({quarantined(4)}), std::vector<Sequence>{Sequence{4}});
  EXPECT_EQ(quarantine.count(), 2u);
  EXPECT_EQ(quarantine.found(), 5u);  // includes the messages that did not fit in the quarantine
  EXPECT_EQ(content(files_), (std::vector<QuarantineRecord>{quarantined(1), quarantined(3)}));
  EXPECT_EQ(lines_with("event=quarantine_full"), 1u);
  EXPECT_EQ(lines_with("event=message_corrupt"), 5u);
}

TEST_F(QuarantineTest, AcceptsARetryAfterAFailedWrite) {
  Quarantine quarantine(context_);
  ASSERT_TRUE(quarantine.load().is_ok());
  files_.fail_path("quarantine", FaultyFileSystem::kWrite, Code::kNoSpace, 1);
  EXPECT_EQ(quarantine.set_aside({quarantined(1)}), std::vector<Sequence>{Sequence{1}});
  EXPECT_TRUE(quarantine.set_aside({quarantined(1)}).empty());
  EXPECT_EQ(content(files_), std::vector<QuarantineRecord>{quarantined(1)});
  EXPECT_EQ(fatal_, 0);
  files_.fail_path("quarantine", FaultyFileSystem::kSync, Code::kIoError, 1);
  EXPECT_EQ(quarantine.set_aside({quarantined(2)}), std::vector<Sequence>{Sequence{2}});
  EXPECT_EQ(fatal_, 1);
}

TEST_F(QuarantineTest, AnyDamageOfTheFileCostsOneRecordAtMost) {
  Quarantine quarantine(context_);
  ASSERT_TRUE(quarantine.load().is_ok());
  quarantine.set_aside({quarantined(1), quarantined(2, "SGQR in a body"), quarantined(3)});
  const std::string intact = files_.content(kQuarantinePath);
  for (std::uint64_t bit = 0; bit < intact.size() * 8; ++bit) {
    files_.set_content(kQuarantinePath, intact);
    files_.flip_bit(kQuarantinePath, bit);
    QuarantineScan scan;
    ASSERT_EQ(content(files_, &scan).size(), 2u) << "bit " << bit;
    EXPECT_GT(scan.lost_bytes, 0u);
  }
  for (std::size_t size = 0; size < intact.size(); ++size) {
    files_.set_content(kQuarantinePath, intact.substr(0, size));
    Quarantine next(context_);
    ASSERT_TRUE(next.load().is_ok());
    next.set_aside({quarantined(1), quarantined(2, "SGQR in a body"), quarantined(3)});
    EXPECT_EQ(content(files_).size(), 3u) << "cut at " << size;
  }
}

// ---- quarantine through a SegmentStore

TEST(QuarantineStore, QuarantinesOnlyTheMessageWithTheFlippedBit) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 1 << 20);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 12)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const MemoryDisk::Image image = files.image();
  const std::string path = "/data/" + data_file(1);
  const std::string before = files.content(path);
  std::size_t damaged = 0;
  for (std::uint64_t bit = 0; bit < before.size() * 8; bit += 7) {
    files.restore(image);
    files.flip_bit(path, bit);
    StoreHarness harness(files, 1 << 20);
    ASSERT_TRUE(harness.recovery().is_ok());
    auto all = harness.all(kQueue);
    const auto saved = content(files);
    ASSERT_LE(saved.size(), 1u) << "bit " << bit;
    auto wanted = expected(1, 12);
    if (!saved.empty()) {
      ++damaged;
      const QuarantineRecord& found = saved.front();
      EXPECT_EQ(found.queue_name, "a/b");
      EXPECT_EQ(found.file, data_file(1));
      EXPECT_EQ(found.bytes, files.content(path).substr(found.offset, found.bytes.size()));
      EXPECT_GE(bit / 8, found.offset);
      EXPECT_LT(bit / 8, found.offset + found.bytes.size());
      wanted[found.sequence.value - 1].second = "CORRUPT";
      // A quarantined message can be settled like any other.
      harness.settle(kQueue, 1, 12);
      EXPECT_EQ(harness.store().stored(kQueue).messages, 0u);
    }
    ASSERT_EQ(all, wanted) << "bit " << bit;
  }
  EXPECT_GT(damaged, 100u);
}

TEST(QuarantineStore, ReportsMessagesThatCouldNotBeQuarantined) {
  FaultyFileSystem files;
  StoreHarness harness(files, 1 << 20);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 10)}).is_ok());
  const std::string path = "/data/" + data_file(1);
  for (const std::uint64_t sequence : {4u, 8u}) {
    files.flip_bit(path, files.content(path).find(body_of(sequence)) * 8);
  }
  files.fail_path("quarantine", FaultyFileSystem::kOpen, Code::kIoError, 1);
  const auto loaded = harness.get(kQueue, 1);
  EXPECT_EQ(loaded->corrupt, (std::vector<Sequence>{Sequence{4}, Sequence{8}}));
  EXPECT_EQ(loaded->not_quarantined, loaded->corrupt);
  EXPECT_TRUE(harness.get(kQueue, 1)->not_quarantined.empty());
  EXPECT_EQ(content(files).size(), 2u);
}

}  // namespace
}  // namespace segue::storage
