// A check must find no problem in a healthy or crashed data directory, and must find all damage.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <iostream>
#include <optional>
#include <random>

#include "storage/catalog/catalog_db.h"
#include "storage/check/data_check.h"
#include "storage/check/queue_check.h"
#include "storage/wal/wal_format.h"
#include "storage/wal/wal_reader.h"
#include "tests/fakes/environment.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/model_workload.h"

namespace segue::storage {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

/// A small data directory with sealed and open segments, compacted copies, settled messages and WAL
/// records after the checkpoints.
struct SmallDisk {
  SmallDisk() {
    ModelNode node(files, 1500);
    for (int round = 0; round < 3; ++round) {
      for (const std::uint64_t queue : {1, 2}) {
        const std::uint64_t first = node.next_sequence(queue);
        run(node, queue, "E", first, first + 24);
        node.store(queue, ~std::size_t{0});
        node.poll();
        // Queue 2 settles too few messages to trigger compaction.
        run(node, queue, "S", first + 2, first + (queue == 1 ? 11 : 3));
        run(node, queue, "S", first + 13, first + (queue == 1 ? 23 : 14));
        EXPECT_TRUE(node.checkpoint(ModelNode::shard_of(queue)));
      }
      for (int i = 0; i < 20; ++i) {
        node.poll();
        for (const ShardId shard : node.disk().take_wanted_checkpoints()) {
          EXPECT_TRUE(node.checkpoint(shard));
        }
      }
    }
    run(node, 1, "E", node.next_sequence(1), node.next_sequence(1) + 3);
    copies = node.disk().stats().gc.copies;
    node.stop();
  }
  static void run(ModelNode& node, std::uint64_t queue, const std::string& kind,
                  std::uint64_t first, std::uint64_t last) {
    EXPECT_TRUE(node.run(queue, kind + " " + std::to_string(queue) + " " + std::to_string(first) +
                                    " " + std::to_string(last)));
  }

  FaultyFileSystem files;
  std::uint64_t copies = 0;
};

TEST(DataCheck, FindsNothingInAHealthyDirectoryAndChangesNothing) {
  SmallDisk disk;
  ASSERT_GT(disk.copies, 0u);
  const auto before = disk.files.image();
  const std::uint64_t changes =
      disk.files.calls(FaultyFileSystem::kWrite) + disk.files.calls(FaultyFileSystem::kTruncate) +
      disk.files.calls(FaultyFileSystem::kRename) + disk.files.calls(FaultyFileSystem::kRemove);
  const Checked checked = check(disk.files);
  EXPECT_TRUE(checked.status.is_ok()) << checked.text();
  EXPECT_THAT(checked.problems, IsEmpty()) << checked.text();
  EXPECT_THAT(checked.notes, IsEmpty()) << checked.text();
  EXPECT_EQ(checked.totals.nodes, 1u);
  EXPECT_GT(checked.totals.files, 6u);
  EXPECT_GT(checked.totals.messages, 50u);
  EXPECT_GT(checked.totals.log_records, 0u);
  EXPECT_GT(checked.totals.bytes, 1000u);
  const auto after = disk.files.image();
  EXPECT_TRUE(before.files == after.files);
  EXPECT_TRUE(before.directories == after.directories);
  EXPECT_EQ(changes, disk.files.calls(FaultyFileSystem::kWrite) +
                         disk.files.calls(FaultyFileSystem::kTruncate) +
                         disk.files.calls(FaultyFileSystem::kRename) +
                         disk.files.calls(FaultyFileSystem::kRemove));
}

TEST(DataCheck, FindsASpareThatTheNextStartCannotOpen) {
  SmallDisk disk;
  const std::string spare = "/data/wal/" + wal_spare_name(999);
  disk.files.set_content(spare, "anything");
  EXPECT_THAT(check(disk.files).problems, IsEmpty());
  disk.files.fail_path(spare, FaultyFileSystem::kOpen, Code::kIoError);
  EXPECT_EQ(check(disk.files).problems.size(), 1u);
}

/// Runs a random workload and crashes at a random system call, three times on the same disk.
TEST(DataCheck, FindsNothingAfterCrashes) {
  std::uint64_t notes = 0;
  for (std::uint64_t seed = 1; seed <= 100 * effort(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    FaultyFileSystem files;
    SeededRandom random(seed);
    Workload workload(seed, seed % 2 == 0 ? Workload::Kind::kMixed : Workload::Kind::kGarbage);
    for (int incarnation = 0; incarnation < 3; ++incarnation) {
      const bool killed = random.below(4) == 0;
      if (!killed) files.halt_at(1 + random.below(600));
      {
        ModelNode node(files);
        if (!node.dead()) workload.run(node, 40);
      }
      if (killed) {
        files.kill_process();
      } else {
        files.crash(random);
      }
      if (!files.exists("/data")) continue;
      const Checked checked = check(files);
      if (!checked.status.is_ok()) {
        // The node crashed right after creating the directory.
        ASSERT_FALSE(files.exists("/data/wal")) << checked.text();
        continue;
      }
      ASSERT_THAT(checked.problems, IsEmpty()) << checked.text();
      notes += checked.notes.size();
    }
  }
  EXPECT_GT(notes, 0u);
}

// ---- damage

/// The byte ranges that recovery never interprets, where a flipped bit is harmless.
class UnusedBytes {
 public:
  explicit UnusedBytes(FaultyFileSystem& files) {
    for (const std::string& path : files.paths()) {
      const std::string name = path.substr(path.rfind('/') + 1);
      const std::uint64_t size = files.content(path).size();
      // Recovery ignores the contents of these files.
      if (name == "queue_stat" || is_wal_spare_name(name) || name == "node.lock" ||
          name == "gc.reserve") {
        mark(path, 0, size);
      }
      if (const auto number = parse_wal_file_name(name)) mark_wal(files, path, *number);
    }
    for (const ShardId shard : {ShardId{0}, ShardId{1}}) mark_segments(files, shard);
  }

  bool has(const std::string& path, std::uint64_t offset) const {
    const auto ranges = ranges_.find(path);
    if (ranges == ranges_.end()) return false;
    for (const auto& [begin, end] : ranges->second) {
      if (offset >= begin && offset < end) return true;
    }
    return false;
  }

 private:
  void mark(const std::string& path, std::uint64_t begin, std::uint64_t end) {
    if (begin < end) ranges_[path].emplace_back(begin, end);
  }

  /// Marks a WAL file's padding as unused. Padding follows the file header and each group of
  /// records. Also marks everything after the last record, including the final sync marker.
  void mark_wal(FaultyFileSystem& files, const std::string& path, std::uint64_t number) {
    auto reader = WalReader::open(files, path, number, wal_node_hash("c", "n"));
    ASSERT_TRUE(reader.is_ok()) << reader.status().to_string();
    mark(path, WalFileHeader::kBytes, kWalBlock);
    std::uint64_t offset = kWalBlock;
    std::uint64_t last_records = offset;  // end offset of the last non-empty group commit
    while (true) {
      const auto group = (*reader)->group_at(offset);
      ASSERT_TRUE(group.is_ok());
      if (!*group) break;
      mark(path, offset + (*group)->header.bytes, (*group)->next_offset);
      offset = (*group)->next_offset;
      if ((*group)->header.records > 0) last_records = offset;
    }
    mark(path, last_records, (*reader)->size());
  }

  /// Marks the bytes beyond each segment's checkpointed size as unused.
  void mark_segments(FaultyFileSystem& files, ShardId shard) {
    const std::string directory = "/data/shards/" + std::to_string(shard.value);
    const auto checkpoint = read_checkpoint(files, directory);
    ASSERT_TRUE(checkpoint.is_ok() && checkpoint->has_value());
    for (const CheckpointQueue& queue : (*checkpoint)->queues) {
      const QueueFiles paths(queue.id, shard, directory + "/queues/" + queue.directory);
      for (const CheckpointSegment& segment : queue.segments) {
        mark(paths.data_path(segment.name()), segment.data_bytes, ~0ull);
        mark(paths.index_path(segment.name()), IndexEntry::file_offset(segment.messages), ~0ull);
      }
    }
  }

  std::map<std::string, std::vector<std::pair<std::uint64_t, std::uint64_t>>> ranges_;
};

/// Returns true for header bytes. The test flips every bit of a header byte, and only one bit of
/// any other byte.
bool is_header_byte(const std::string& path, std::uint64_t offset) {
  // Enough bytes to cover a file header. In the WAL, they also cover a group commit's header plus
  // its first record header.
  constexpr std::uint64_t kHeaders = 112;
  return offset < kHeaders ||
         (path.find("/wal/") != std::string::npos && offset % kWalBlock < kHeaders);
}

TEST(DataCheck, FindsAnyFlippedBit) {
  SmallDisk disk;
  const UnusedBytes unused(disk.files);
  // The seed is random, so that each execution of the test flips different bits.
  const std::uint64_t seed = std::random_device()();
  std::cout << "seed " << seed << std::endl;
  std::uint64_t flipped = 0;
  std::uint64_t harmless = 0;
  for (const std::string& path : disk.files.paths()) {
    const std::uint64_t size = disk.files.content(path).size();
    for (std::uint64_t offset = 0; offset < size; ++offset) {
      if (unused.has(path, offset)) {
        ++harmless;
        continue;
      }
      if (!is_soak() && offset % 7 != 0) continue;
      for (std::uint64_t bit = offset * 8; bit < offset * 8 + 8; ++bit) {
        const std::uint64_t chosen = (offset / 7 + seed) % 8;
        if (bit % 8 != chosen && (kSanitized || !is_header_byte(path, offset))) continue;
        disk.files.flip_bit(path, bit);
        const Checked checked = check(disk.files);
        disk.files.flip_bit(path, bit);
        ++flipped;
        ASSERT_TRUE(!checked.problems.empty() || !checked.notes.empty())
            << path << " bit " << bit << " of " << size * 8;
        if (path.find("/wal/") == std::string::npos) {
          ASSERT_TRUE(checked.mentions(path) || path == "/data/identity")
              << path << " bit " << bit << "\n"
              << checked.text();
        }
      }
    }
  }
  EXPECT_GT(flipped, is_soak() ? 5'000u : 100u);
  EXPECT_GT(harmless, 10'000u);
}

TEST(DataCheck, FindsAnyTruncatedOrMissingFile) {
  SmallDisk disk;
  const UnusedBytes unused(disk.files);
  const auto original = disk.files.image();
  for (const std::string& path : disk.files.paths()) {
    const std::string content = disk.files.content(path);
    const std::string name = path.substr(path.rfind('/') + 1);
    for (const std::size_t size :
         {std::size_t{0}, std::size_t{1}, content.size() / 2, content.size() - 1}) {
      if (size >= content.size()) continue;
      bool harmless = true;
      for (std::uint64_t at = size; harmless && at < content.size(); ++at) {
        harmless = unused.has(path, at);
      }
      disk.files.set_content(path, content.substr(0, size));
      const Checked checked = check(disk.files);
      EXPECT_TRUE(harmless || !checked.problems.empty())
          << path << " cut to " << size << " of " << content.size() << "\n"
          << checked.text();
    }
    disk.files.restore(original);
    // Startup recreates these files, and a WAL file without records is not needed.
    const bool dispensable = name == "log_ends" || name == "node.lock" || unused.has(path, 0) ||
                             (parse_wal_file_name(name) && unused.has(path, kWalBlock));
    ASSERT_TRUE(disk.files.remove(path).is_ok());
    const Checked checked = check(disk.files);
    EXPECT_TRUE(dispensable || !checked.problems.empty()) << path << "\n" << checked.text();
    disk.files.restore(original);
  }
}

TEST(DataCheck, ReportsFileQueueSequenceAndOffset) {
  SmallDisk disk;
  for (const std::string& path : disk.files.paths()) {
    if (!path.ends_with(".data") || path.find("/queues/-1/") == std::string::npos) continue;
    const std::string content = disk.files.content(path);
    const auto record = MessageRecord::decode(content.substr(SegmentHeader::kSize), QueueId{1});
    ASSERT_TRUE(record.has_value());
    // Corrupt the last byte of the first message.
    const std::uint64_t end = SegmentHeader::kSize + record->record_bytes();
    disk.files.flip_bit(path, (end - 1) * 8);
    const Checked checked = check(disk.files);
    ASSERT_EQ(checked.problems.size(), 1u) << checked.text();
    EXPECT_EQ("/data/" + checked.problems[0].file, path);
    EXPECT_EQ(checked.problems[0].queue, "id 1");
    EXPECT_EQ(checked.problems[0].offset, SegmentHeader::kSize);
    EXPECT_EQ(checked.problems[0].sequence, record->sequence.value);
    EXPECT_EQ(checked.problems[0].messages, 1u);
    return;
  }
  std::string all;
  for (const std::string& path : disk.files.paths()) all += path + "\n";
  FAIL() << "queue 1 has no .data file:\n" << all;
}

TEST(DataCheck, ReportsStrayFilesInEveryDirectory) {
  SmallDisk disk;
  const auto names = disk.files.list("/data/shards/1/queues");
  ASSERT_TRUE(names.is_ok() && !names->empty());
  const std::vector<std::string> strays{"/data/notes.txt",
                                        "/data/wal/0000.old",
                                        "/data/shards/copy/x",
                                        "/data/shards/7/checkpoint",
                                        "/data/shards/1/checkpoint.bak",
                                        "/data/shards/1/queues/copy/x",
                                        "/data/shards/1/queues/" + names->front() + "/x.data~"};
  for (const std::string& stray : strays) disk.files.set_content(stray, "x");
  EXPECT_EQ(check(disk.files).problems.size(), strays.size()) << check(disk.files).text();
}

TEST(DataCheck, ChecksTheNodesBelowADirectory) {
  SmallDisk disk;
  for (const auto& [path, content] : disk.files.image().files) {
    disk.files.set_content("/up/n1" + path.substr(5), content);
    disk.files.set_content("/up/n2" + path.substr(5), content);
  }
  disk.files.set_content("/up/logs/n1.log", "x");
  ASSERT_TRUE(disk.files.remove("/up/n2/identity").is_ok());
  const Checked checked = check(disk.files, "/up/");
  EXPECT_EQ(checked.totals.nodes, 2u);
  ASSERT_EQ(checked.problems.size(), 1u) << checked.text();
  EXPECT_EQ(checked.problems[0].file, "n2/identity");
}

TEST(DataCheck, RejectsLockedEmptyAndMissingDirectories) {
  SmallDisk disk;
  {
    ModelNode node(disk.files);
    const Checked checked = check(disk.files);
    EXPECT_EQ(checked.status.code(), Code::kInvalidConfig);
    EXPECT_THAT(checked.status.message(), HasSubstr("in use by another process"));
  }
  ASSERT_TRUE(disk.files.make_directories("/empty").is_ok());
  EXPECT_EQ(check(disk.files, "/empty").status.code(), Code::kInvalidConfig);
  EXPECT_EQ(check(disk.files, "/nowhere").status.code(), Code::kNotFound);
  const Checked file = check(disk.files, "/data/identity");
  EXPECT_EQ(file.status.code(), Code::kNotFound);
  EXPECT_THAT(file.status.message(), HasSubstr("is not a directory"));
}

TEST(DataCheck, ReportsAnUnreadableFileAndContinues) {
  SmallDisk disk;
  std::string data;
  for (const std::string& path : disk.files.paths()) {
    if (path.ends_with(".data")) data = path;
  }
  disk.files.fail_path(data, FaultyFileSystem::kRead, Code::kIoError);
  const Checked checked = check(disk.files);
  EXPECT_TRUE(checked.mentions(data)) << checked.text();
  EXPECT_GT(checked.totals.messages, 20u);
}

TEST(DataCheck, ReportsMessagesThatStartupWouldDelete) {
  FaultyFileSystem files;
  {
    ModelNode node(files, 1500);
    ASSERT_TRUE(node.run(1, "E 1 1 100"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    ASSERT_TRUE(node.run(1, "E 1 101 200"));
    node.store(1, ~std::size_t{0});
    for (int i = 0; i < 10; ++i) node.poll();
  }
  files.kill_process();
  const Checked crashed = check(files);
  EXPECT_THAT(crashed.problems, IsEmpty()) << crashed.text();
  ASSERT_EQ(crashed.notes.size(), 1u) << crashed.text();
  EXPECT_THAT(crashed.notes[0].what, HasSubstr("the next startup removes it"));
  for (const std::string& path : files.paths()) {
    if (path.starts_with("/data/wal/") || path == "/data/log_ends") {
      ASSERT_TRUE(files.remove(path).is_ok());
    }
  }
  const Checked lost = check(files);
  ASSERT_EQ(lost.problems.size(), 1u) << lost.text();
  EXPECT_EQ(lost.problems[0].messages, 100u);
  EXPECT_THAT(lost.problems[0].what,
              AllOf(HasSubstr("startup would delete them"), HasSubstr("--repair` keeps them")));
  files.set_content("/data/wal/" + wal_file_name(1), std::string(8192, 'x'));
  const Checked refused = check(files);
  ASSERT_EQ(refused.notes.size(), 2u) << refused.text();
  EXPECT_THAT(refused.notes[0].file, HasSubstr("log_ends"));
  EXPECT_THAT(refused.notes[0].what, HasSubstr("is missing"));
  EXPECT_THAT(refused.notes[1].what, HasSubstr("while the node refuses to start"));
}

TEST(DataCheck, ReportsAnOutdatedIndex) {
  FaultyFileSystem files;
  std::map<std::string, std::string> older;
  {
    ModelNode node(files, 1 << 20);
    ASSERT_TRUE(node.run(1, "E 1 1 100"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    for (const std::string& path : files.paths()) {
      if (path.ends_with(".index")) older[path] = files.content(path);
    }
    ASSERT_TRUE(node.run(1, "S 1 10 19"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    node.stop();
  }
  EXPECT_THAT(check(files).problems, IsEmpty());
  ASSERT_EQ(older.size(), 1u);
  const auto& [path, content] = *older.begin();
  files.set_content(path, content);
  const Checked checked = check(files);
  ASSERT_EQ(checked.problems.size(), 1u) << checked.text();
  EXPECT_TRUE(checked.mentions(path));
  EXPECT_EQ(checked.problems[0].messages, 10u);
  EXPECT_THAT(checked.problems[0].what, HasSubstr("older copy"));
}

/// A corrupt message stays in its segment after it is saved to the quarantine file. The check must
/// not report it as a new problem.
TEST(DataCheck, ReportsAQuarantinedMessageAsANote) {
  for (const bool truncated : {false, true}) {
    FaultyFileSystem files;
    {
      ModelNode node(files, 4096);
      ASSERT_TRUE(node.run(1, "E 1 1 200"));
      ASSERT_TRUE(node.checkpoint(ShardId{1}));
      node.stop();
    }
    const std::vector<std::string> paths = files.paths();
    const auto path = std::find_if(paths.begin(), paths.end(),
                                   [](const std::string& one) { return one.ends_with(".data"); });
    ASSERT_NE(path, paths.end());
    if (truncated) {
      const std::string original = files.content(*path);
      files.set_content(*path, original.substr(0, original.size() / 2));
    } else {
      files.flip_bit(*path, (SegmentHeader::kSize + MessageRecord::kSize + 9) * 8);
    }
    const Checked found = check(files);
    EXPECT_GT(found.totals.problems, 0u);
    EXPECT_GT(found.totals.lost_messages, 0u) << found.text();
    {
      ModelNode node(files, 4096);
      ASSERT_TRUE(node.opened().is_ok());
      for (Sequence from{1}; from < Sequence{200};) {
        std::optional<Result<LoadedMessages>> loaded;
        node.disk().load(QueueId{1}, from, Sequence{200}, 300,
                         [&](Result<LoadedMessages> result) { loaded = std::move(result); });
        for (int i = 0; i < 1000 && !loaded; ++i) node.poll();
        ASSERT_TRUE(loaded && loaded->is_ok());
        from = (*loaded)->scanned_through.next();
      }
      node.stop();
    }
    const Checked after = check(files);
    EXPECT_EQ(after.totals.problems, 0u) << after.text();
    EXPECT_EQ(after.totals.lost_messages, 0u) << after.text();
    EXPECT_THAT(after.text(), HasSubstr(truncated ? "messages are already quarantined"
                                                  : "it is already quarantined"));
  }
}

TEST(CheckReport, LimitsFindingsPerFileAndCountsTheRest) {
  std::vector<CheckFinding> found;
  CheckReport report("/d", [&](const CheckFinding& finding) { found.push_back(finding); }, {});
  for (int i = 0; i < 25; ++i) report.problem("/d/a", 1, "x");
  report.problem("/d/b", "y");
  report.finish();
  ASSERT_EQ(found.size(), CheckReport::kMaxPerFile + 2);
  EXPECT_EQ(found[20].what, "and 5 more in this file");
  EXPECT_EQ(found[21].file, "b");
  EXPECT_EQ(report.totals().problems, 26u);
}

TEST(DataCheck, DecodesTheQueueNameFromItsDirectoryName) {
  for (const char* const name : {"orders", "a/b", "A-b.c", ".x%41"}) {
    EXPECT_EQ(queue_name_of_directory(queue_directory_name(name, QueueId{7})), name);
  }
}

}  // namespace
}  // namespace segue::storage
