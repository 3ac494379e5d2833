// A bad sector loses only the data stored in it.
#include "storage/io/bad_blocks.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <set>
#include <string>
#include <vector>

#include "storage/engine/segment_scrubber.h"
#include "storage/io/aligned_buffer.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/repair/repair_fixture.h"
#include "tests/storage/store/segment_fixture.h"
#include "tests/storage/worked_disk.h"

namespace segue::storage {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

// ---- one file

std::string text_of(std::size_t size) {
  std::string text;
  for (std::size_t i = 0; text.size() < size; ++i) text += std::to_string(i) + " ";
  text.resize(size);
  return text;
}

class BadBlocksTest : public ::testing::Test {
 protected:
  BadBlocksTest() { files_.set_content("/d/a", text_); }

  std::unique_ptr<File> open(OpenMode mode = OpenMode::kReadWrite) {
    auto file = tolerant_files_.open("/d/a", mode);
    return std::move(*file);
  }
  /// Returns a range of the file's content with the `bad` blocks zeroed.
  std::string without(std::size_t offset, std::size_t size, const std::vector<std::size_t>& bad) {
    std::string text = text_;
    for (const std::size_t block : bad) {
      const std::size_t end = std::min(text.size(), block + kDiskBlock);
      std::fill(text.begin() + static_cast<std::ptrdiff_t>(block),
                text.begin() + static_cast<std::ptrdiff_t>(end), '\0');
    }
    return text.substr(offset, size);
  }

  const std::string text_ = text_of(10 * kDiskBlock + 100);
  FaultyFileSystem files_;
  std::vector<BadBlocks> found_;
  Status handler_result_;
  BadBlocksFileSystem tolerant_files_{files_, [this](const BadBlocks& bad) {
                                        found_.push_back(bad);
                                        return handler_result_;
                                      }};
};

Result<std::string> read(File& file, std::uint64_t offset, std::size_t size) {
  std::string bytes(size, '?');
  const auto got = file.read(offset, bytes.data(), size);
  if (!got.is_ok()) return got.status();
  bytes.resize(*got);
  return bytes;
}

TEST_F(BadBlocksTest, BadBlocksReadAsZerosAndOtherBlocksAreIntact) {
  files_.mark_bad_block("/d/a", 2 * kDiskBlock);
  files_.mark_bad_block("/d/a", 10 * kDiskBlock);
  const auto file = open();
  for (const std::size_t offset : {0ul, 5ul, kDiskBlock, 2 * kDiskBlock + 10, 9 * kDiskBlock}) {
    for (const std::size_t size : {1ul, 3000ul, 3 * kDiskBlock, text_.size()}) {
      const auto got = read(*file, offset, size);
      ASSERT_TRUE(got.is_ok()) << got.status().to_string();
      EXPECT_EQ(*got, without(offset, size, {2 * kDiskBlock, 10 * kDiskBlock}))
          << offset << "+" << size;
    }
  }
  found_.clear();
  ASSERT_TRUE(read(*file, 100, text_.size()).is_ok());
  ASSERT_EQ(found_.size(), 1u);
  EXPECT_EQ(found_[0].path, "/d/a");
  EXPECT_THAT(found_[0].offsets, ElementsAre(2 * kDiskBlock, 10 * kDiskBlock));
  EXPECT_EQ(found_[0].wanted, 11u);
  EXPECT_THAT(found_[0].reason, HasSubstr("Input/output error"));
}

TEST_F(BadBlocksTest, RetriesDirectReadsInAlignedBlocks) {
  files_.mark_bad_block("/d/a", 9 * kDiskBlock);
  const auto file = open(OpenMode::kReadDirect);
  AlignedBuffer memory(4 * kDiskBlock);
  const auto got = file->read(8 * kDiskBlock, memory.data(), 4 * kDiskBlock);
  ASSERT_TRUE(got.is_ok()) << got.status().to_string();
  EXPECT_EQ(std::string(memory.data(), *got),
            without(8 * kDiskBlock, text_.size(), {9 * kDiskBlock}));
}

TEST_F(BadBlocksTest, ABlockThatSucceedsOnRetryIsNotReported) {
  files_.mark_bad_block("/d/a", 2 * kDiskBlock, 3);
  EXPECT_EQ(*read(*open(), 0, text_.size()), text_);
  EXPECT_TRUE(found_.empty());
}

TEST_F(BadBlocksTest, OtherErrorsArePassedThrough) {
  const auto file = open();
  files_.fail_path("/d/a", FaultyFileSystem::kRead, Code::kIoError, 1);
  const std::uint64_t calls = files_.calls(FaultyFileSystem::kRead);
  EXPECT_EQ(read(*file, 0, 100).status().code(), Code::kIoError);
  EXPECT_EQ(files_.calls(FaultyFileSystem::kRead), calls + 1);
  files_.mark_bad_block("/d/a", 0);
  handler_result_ = Status(Code::kCorruption, "no");
  EXPECT_EQ(read(*file, 0, 100).status(), handler_result_);
}

TEST_F(BadBlocksTest, TotalFailureOfALargeReadIsAnIoError) {
  CaptureLogger logger;
  const OnBadBlocks policy = tolerate_bad_blocks(logger.logger());
  BadBlocks bad{"/d/a", {}, 64, "no answer"};
  for (std::uint64_t block = 0; block < 63; ++block) bad.offsets.push_back(block * kDiskBlock);
  EXPECT_TRUE(policy(bad).is_ok());
  EXPECT_TRUE(logger.contains("event=disk_block_unreadable path=/d/a offset=0 blocks=63"));
  bad.offsets.push_back(63 * kDiskBlock);
  EXPECT_EQ(policy(bad), Status(Code::kIoError, "no answer"));
  // A failed read of a single block counts as a bad sector, not as an offline disk.
  EXPECT_TRUE(policy({"/d/a", {0}, 1, "no answer"}).is_ok());
}

TEST_F(BadBlocksTest, WritesReplaceEntireBlocks) {
  for (const std::size_t size : {10ul, 2 * kDiskBlock + 10, 3 * kDiskBlock, text_.size() + 10}) {
    for (const std::size_t offset : {0ul, 3000ul}) {
      files_.set_content("/d/a", text_);
      const std::size_t last = std::min((offset + size) / kDiskBlock, 10ul) * kDiskBlock;
      files_.mark_bad_block("/d/a", 0);
      files_.mark_bad_block("/d/a", last);
      const auto file = open();
      const std::string bytes(size, 'x');
      const std::string_view chunk = bytes;
      ASSERT_TRUE(write_whole_blocks(*file, offset, chunk).is_ok()) << offset << "+" << size;
      std::string wanted = without(0, text_.size(), {0, last});
      if (wanted.size() < offset + size) wanted.resize(offset + size);
      wanted.replace(offset, size, bytes);
      if ((offset + size) % kDiskBlock == 0) {
        // The write ended just before the last bad block, which therefore stays bad.
        EXPECT_EQ(*read(*file, 0, offset + size), wanted.substr(0, offset + size));
        continue;
      }
      const std::size_t found = found_.size();
      EXPECT_EQ(*read(*file, 0, wanted.size() + 1), wanted) << offset << "+" << size;
      EXPECT_EQ(found_.size(), found);
    }
  }
}

// ---- messages

std::vector<std::string> files_with(const FaultyFileSystem& files, const std::string& end) {
  std::vector<std::string> paths;
  for (const std::string& path : files.paths()) {
    if (path.ends_with(end)) paths.push_back(path);
  }
  return paths;
}

/// Returns the sequences of the messages that overlap the block.
std::set<std::uint64_t> messages_in(const std::string& data, std::size_t block,
                                    std::uint64_t last) {
  std::set<std::uint64_t> messages;
  const std::size_t end = std::min(data.size(), block + kDiskBlock);
  for (std::uint64_t sequence = 1; sequence <= last; ++sequence) {
    const std::string body = body_of(sequence);
    const std::size_t at = data.find(body);
    if (at == std::string::npos) continue;
    // The body is preceded by the record header and a 2-byte message header such as "h0".
    const std::size_t begin = at - 2 - MessageRecord::kSize;
    if (begin < end && at + body.size() > block) messages.insert(sequence);
  }
  return messages;
}

TEST(BadBlocksOfAQueue, CorruptOnlyTheMessagesStoredInThem) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 20'000);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 1000)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const MemoryDisk::Image image = files.image();
  std::size_t blocks = 0;
  for (const std::string& path : files_with(files, ".data")) {
    const std::string data = files.content(path);
    for (std::size_t block = 0; block < data.size(); block += kDiskBlock, ++blocks) {
      files.restore(image);
      files.mark_bad_block(path, block);
      const std::set<std::uint64_t> bad = messages_in(data, block, 1000);
      StoreHarness harness(files, 20'000);
      ASSERT_TRUE(harness.recovery().is_ok()) << harness.recovery().to_string();
      auto wanted = expected(1, 1000);
      for (auto& [sequence, body] : wanted) {
        if (bad.contains(sequence)) body = "CORRUPT";
      }
      ASSERT_EQ(harness.all(kQueue), wanted) << path << " at " << block;
      EXPECT_EQ(harness.store().worker().quarantine.count(), bad.size());
      EXPECT_TRUE(harness.log().contains("event=disk_block_unreadable path=" + path +
                                         " offset=" + std::to_string(block)));
    }
  }
  EXPECT_GT(blocks, 15u);
}

TEST(BadBlocksOfAQueue, InAnIndexLoseNoMessages) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 100'000);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 1000)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const MemoryDisk::Image image = files.image();
  const std::string path = files_with(files, ".index").at(0);
  const std::size_t size = files.content(path).size();
  ASSERT_GT(size, 3 * kDiskBlock);
  for (std::size_t block = 0; block < size; block += kDiskBlock) {
    for (const bool running : {false, true}) {
      files.restore(image);
      if (!running) files.mark_bad_block(path, block);
      StoreHarness harness(files, 100'000);
      ASSERT_TRUE(harness.recovery().is_ok()) << harness.recovery().to_string();
      if (running) files.mark_bad_block(path, block);
      ASSERT_EQ(harness.all(kQueue), expected(1, 1000)) << block;
      // The index was rebuilt, so it has no bad blocks left.
      harness.settle(kQueue, 1, 999);
      ASSERT_TRUE(harness.checkpoint(LogIndex{2}).is_ok());
      EXPECT_EQ(harness.all(kQueue), expected(1000, 1000));
      EXPECT_EQ(files.content(path).size(), size);
    }
  }
}

TEST(BadBlocksOfAQueue, DoNotPreventAppending) {
  FaultyFileSystem files;
  {
    StoreHarness harness(files, 100'000);
    ASSERT_TRUE(harness.put(kQueue, {run_of(1, 200)}).is_ok());
    ASSERT_TRUE(harness.checkpoint().is_ok());
  }
  const std::string path = files_with(files, ".data").at(0);
  const std::string data = files.content(path);
  const std::size_t last = (data.size() - 1) / kDiskBlock * kDiskBlock;
  const std::set<std::uint64_t> bad = messages_in(data, last, 200);
  files.mark_bad_block(path, last);
  StoreHarness harness(files, 100'000);
  ASSERT_TRUE(harness.put(kQueue, {run_of(201, 300)}).is_ok());
  auto wanted = expected(1, 300);
  for (auto& [sequence, body] : wanted) {
    if (bad.contains(sequence)) body = "CORRUPT";
  }
  EXPECT_EQ(harness.all(kQueue), wanted);
}

TEST(BadBlocksOfAQueue, AreFoundByTheScrubber) {
  FaultyFileSystem files;
  StoreHarness harness(files, 20'000);
  ASSERT_TRUE(harness.put(kQueue, {run_of(1, 1000)}).is_ok());
  ASSERT_TRUE(harness.checkpoint().is_ok());
  const std::string path = files_with(files, ".data").at(1);
  files.mark_bad_block(path, kDiskBlock);
  SegmentScrubber scrubber(
      harness.context(), harness.executor(), harness.store(),
      {.bytes_per_second = 1 << 20, .between_passes = std::chrono::seconds(1)});
  TimePoint now{std::chrono::seconds(1000)};
  for (int i = 0; i < 1000 && scrubber.stats(now).passes == 0; ++i) {
    now += std::chrono::seconds(1);
    scrubber.poll(now);
    harness.executor().poll();
  }
  EXPECT_EQ(scrubber.stats(now).passes, 1u);
  EXPECT_EQ(scrubber.stats(now).found, messages_in(files.content(path), kDiskBlock, 1000).size());
  EXPECT_FALSE(harness.log().contains("segment_not_verified"));
}

TEST(BadBlocksOfAQueue, DoNotPreventGarbageCollection) {
  FaultyFileSystem files;
  ModelNode node(files, 20'000);
  ASSERT_TRUE(node.run(1, "E 1 1 400"));
  node.store(1, 400);
  node.poll();
  ASSERT_TRUE(node.checkpoint(ModelNode::shard_of(1)));
  for (const std::string& path : files_with(files, ".data")) files.mark_bad_block(path, kDiskBlock);
  const std::uint64_t copies = node.disk().stats().gc.copies;
  // Settle all except every tenth message.
  for (int first = 1; first < 400; first += 10) {
    ASSERT_TRUE(node.run(1, "S 1 " + std::to_string(first) + " " + std::to_string(first + 8)));
  }
  for (int i = 0; i < 50; ++i) node.poll();
  EXPECT_GT(node.disk().stats().gc.copies, copies);
  EXPECT_FALSE(node.log().contains("segments_not_collected"));
  EXPECT_TRUE(node.log().contains("event=message_corrupt"));
}

// ---- data directories

TEST(BadBlocksOfANode, AreReportedByTheCheckInAnyFile) {
  WorkedDisk disk(WorkedDisk::End::kStopped);
  const MemoryDisk::Image image = disk.files.image();
  for (const std::string& path : disk.files.paths()) {
    if (path.ends_with("/node.lock") || path.ends_with("/queue_stat")) continue;
    // Spare WAL files and the GC reserve only preallocate space and hold no data.
    if (path.ends_with(".spare") || path.ends_with("/gc.reserve")) continue;
    const std::size_t size = disk.files.content(path).size();
    for (std::size_t block = 0; block < size; block += kDiskBlock) {
      disk.files.restore(image);
      disk.files.mark_bad_block(path, block);
      const Checked checked = check(disk.files);
      ASSERT_TRUE(checked.status.is_ok()) << checked.text();
      const bool reported = std::any_of(
          checked.problems.begin(), checked.problems.end(), [&](const CheckFinding& finding) {
            return "/data/" + finding.file == path && finding.offset == block &&
                   finding.what.find("the disk cannot read") != std::string::npos;
          });
      EXPECT_TRUE(reported) << path << " at " << block << "\n" << checked.text();
    }
  }
}

/// The node either starts, or reports the file and offset and then starts after a repair.
TEST(BadBlocksOfANode, DoNotKeepItFromStartingAfterARepair) {
  for (const WorkedDisk::End end : {WorkedDisk::End::kStopped, WorkedDisk::End::kKilled}) {
    WorkedDisk disk(end, end == WorkedDisk::End::kStopped);
    const MemoryDisk::Image image = disk.files.image();
    for (const std::string& path : disk.files.paths()) {
      if (path.ends_with("/identity")) continue;  // the identity file cannot be rebuilt
      const std::size_t size = image.files.at(path).size();
      for (std::size_t block = 0; block < size; block += kDiskBlock) {
        SCOPED_TRACE(path + " at " + std::to_string(block));
        disk.files.restore(image);
        disk.files.mark_bad_block(path, block);
        std::string repairs;
        // Start twice. A bad block in an unused WAL file may be noticed only on the second start,
        // once the file is in use.
        for (int starts = 0; starts < 2; ++starts) {
          const Status refused = disk.start();
          if (refused.is_ok()) continue;
          EXPECT_EQ(refused.code(), Code::kCorruption) << refused.to_string();
          EXPECT_FALSE(path.ends_with(".spare")) << "a spare file holds no live data";
          EXPECT_THAT(refused.message(), AllOf(HasSubstr(path), HasSubstr("offset ")));
          const Repaired repaired = repair(disk.files);
          ASSERT_TRUE(repaired.status.is_ok()) << repaired.status.to_string();
          EXPECT_EQ(repaired.totals.unresolved, 0u) << repaired.text;
          repairs += repaired.text;
        }
        if (path.ends_with(".data")) {  // message loss is covered by the tests above
          EXPECT_TRUE(disk.start().is_ok()) << repairs;
          continue;
        }
        const auto stored = disk.stored();
        ASSERT_TRUE(stored.has_value()) << repairs;
        // Allow the loss of at most two WAL records, of 20 messages each.
        EXPECT_GE(count(*stored) + 40, count(disk.whole)) << repairs;
      }
    }
  }
}

}  // namespace
}  // namespace segue::storage
