// Damages data directories so that startup fails. After a repair, the node must start with every
// readable message.
#include "storage/repair/data_repair.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "storage/wal/wal_format.h"
#include "tests/storage/model_workload.h"
#include "tests/storage/repair/misplaced_fixture.h"
#include "tests/storage/repair/repair_fixture.h"
#include "tests/storage/worked_disk.h"

namespace segue::storage {
namespace {

using ::testing::HasSubstr;
using End = WorkedDisk::End;

/// Repairs a damaged disk and returns the repair's output. Checks that startup fails before the
/// repair and succeeds after it. Also checks that a dry run predicts the repair and changes
/// nothing.
std::string refuse_and_repair(WorkedDisk& disk) {
  EXPECT_EQ(disk.start().code(), Code::kCorruption);
  const auto before = contents(disk.files);
  const Repaired predicted = repair_dry_run(disk.files);
  EXPECT_TRUE(predicted.status.is_ok()) << predicted.status.message();
  EXPECT_GT(predicted.totals.repairs, 0u);
  EXPECT_TRUE(contents(disk.files) == before);
  const Repaired repaired = repair(disk.files);
  EXPECT_TRUE(repaired.status.is_ok()) << repaired.status.message();
  EXPECT_EQ(repaired.totals.unresolved, 0u) << repaired.text;
  EXPECT_EQ(repaired.text, predicted.text);
  const Status started = disk.start();
  EXPECT_TRUE(started.is_ok()) << started.message() << "\n" << repaired.text;
  return repaired.text;
}

/// Counts the messages that are in `whole` (before the damage) but not in `stored` (after the
/// repair). Fails the test if `stored` has an unknown message.
std::uint64_t lost(const Model& whole, const Model& stored) {
  std::uint64_t found = 0;
  for (const auto& [queue, messages] : stored) {
    for (const auto& [sequence, body] : messages) {
      const auto in = whole.find(queue);
      const bool known =
          in != whole.end() && in->second.contains(sequence) && in->second.at(sequence) == body;
      EXPECT_TRUE(known) << queue << "/" << sequence;
      ++found;
    }
  }
  return count(whole) - found;
}

TEST(DataRepair, LeavesAnIntactDirectoryUnchanged) {
  for (const End end : {End::kStopped, End::kKilled}) {
    WorkedDisk disk(end);
    const auto before = contents(disk.files);
    const Repaired done = repair(disk.files);
    EXPECT_TRUE(done.status.is_ok()) << done.status.message();
    EXPECT_EQ(done.totals.repairs + done.totals.unresolved, 0u) << done.text;
    EXPECT_TRUE(contents(disk.files) == before);
  }
}

TEST(DataRepair, RebuildsACorruptCheckpointWithoutLoss) {
  for (const End end : {End::kStopped, End::kKilled}) {
    for (const bool at_end : {true, false}) {
      WorkedDisk disk(end, at_end);
      const MemoryDisk::Image image = disk.files.image();
      const std::string path = WorkedDisk::checkpoint(1);
      const std::string damaged = disk.files.content(path);
      for (const std::uint64_t bit : {8 * 9ul, 8 * 70ul, 8 * damaged.size() - 1}) {
        disk.files.restore(image);
        disk.files.flip_bit(path, bit);
        disk.files.flip_bit(path, bit - 9);
        const std::string kept = disk.files.content(path);
        EXPECT_THAT(refuse_and_repair(disk), HasSubstr("shards/1/checkpoint: "));
        EXPECT_EQ(disk.stored(), disk.whole);
        EXPECT_EQ(disk.files.content("/data/repair-now/shards/1/checkpoint"), kept);
      }
    }
  }
}

TEST(DataRepair, RebuildsACheckpointWithAnySingleCorruptByte) {
  WorkedDisk disk(End::kKilled, false);
  const MemoryDisk::Image image = disk.files.image();
  const std::string path = WorkedDisk::checkpoint(1);
  const std::string whole = disk.files.content(path);
  for (std::uint64_t at = 0; at < whole.size(); ++at) {
    disk.files.restore(image);
    disk.files.flip_bit(path, 8 * at + at % 8);
    const std::string damaged = disk.files.content(path);
    const Repaired done = repair(disk.files);
    ASSERT_EQ(done.totals.unresolved, 0u) << at << " " << done.text;
    EXPECT_THAT(done.text, HasSubstr("Rebuilding the checkpoint"));
    EXPECT_EQ(disk.files.content("/data/repair-now/shards/1/checkpoint"), damaged);
    EXPECT_EQ(disk.stored(), disk.whole) << at;
  }
}

/// Only the checkpoint lists the segment files, so without it a missing file is undetectable.
TEST(DataRepair, ReportsPossibleLossWithoutACheckpoint) {
  for (const bool lost : {true, false}) {
    WorkedDisk disk(End::kStopped);
    if (lost) {
      ASSERT_TRUE(disk.files.remove(WorkedDisk::checkpoint(1)).is_ok());
    } else {
      disk.files.flip_bit(WorkedDisk::checkpoint(1), 8 * 70);
      disk.files.flip_bit(WorkedDisk::checkpoint(1), 8 * 90);
    }
    const Repaired done = repair(disk.files);
    EXPECT_TRUE(done.totals.loss.uncounted) << done.text;
    EXPECT_EQ(done.totals.loss.messages, 0u);
    EXPECT_THAT(done.text, HasSubstr("missing segment files cannot be detected"));
    EXPECT_THAT(done.text, testing::Not(HasSubstr("end of the WAL may be lost")));
    EXPECT_EQ(disk.stored(), disk.whole);
  }
}

TEST(DataRepair, RebuildsAMissingCheckpoint) {
  WorkedDisk disk(End::kKilled, false);
  ASSERT_TRUE(disk.files.remove(WorkedDisk::checkpoint(2)).is_ok());
  EXPECT_THAT(refuse_and_repair(disk), HasSubstr("shards/0/checkpoint: is missing"));
  EXPECT_EQ(disk.stored(), disk.whole);
}

TEST(DataRepair, RecoversFromMissingShardDirectories) {
  WorkedDisk disk(End::kStopped);
  disk.remove_all("/data/shards");
  EXPECT_THAT(refuse_and_repair(disk),
              HasSubstr("messages that were stored only in segment files are lost"));
  EXPECT_GT(lost(disk.whole, *disk.stored()), 0u);  // only messages in the WAL survive
}

TEST(DataRepair, RecoversFromAMissingWal) {
  WorkedDisk disk(End::kStopped, /*checkpoint_at_end=*/false);
  disk.remove_all("/data/wal");
  EXPECT_THAT(refuse_and_repair(disk), HasSubstr("Moving log_ends to"));
  // The 40 messages published after the last checkpoint were only in the WAL.
  EXPECT_EQ(lost(disk.whole, *disk.stored()), 40u);
}

TEST(DataRepair, RebuildsACorruptWalFromItsReadableRecords) {
  WorkedDisk disk(End::kStopped, /*checkpoint_at_end=*/false);
  const MemoryDisk::Image image = disk.files.image();
  std::size_t refused = 0;
  for (const std::string& path : disk.paths_in("/data/wal/")) {
    if (!path.ends_with(".wal")) continue;
    disk.files.restore(image);
    const std::size_t size = disk.files.content(path).size();
    for (std::uint64_t offset = 17; offset < size; offset += kWalBlock) {
      disk.files.restore(image);
      disk.files.flip_bit(path, offset * 8);
      if (disk.start().is_ok()) continue;
      ++refused;
      disk.files.restore(image);
      disk.files.flip_bit(path, offset * 8);
      const std::string text = refuse_and_repair(disk);
      EXPECT_THAT(text, HasSubstr("Rebuilding the WAL"));
      const auto stored = disk.stored();
      ASSERT_TRUE(stored);
      // Damage to one WAL write loses its single record of 20 messages. Only a corrupt file header
      // loses the entire file.
      EXPECT_LE(lost(disk.whole, *stored), offset < kWalBlock ? 40u : 20u) << path << " " << offset;
      EXPECT_TRUE(disk.files.exists("/data/repair-now" + path.substr(5)));
    }
  }
  EXPECT_GT(refused, 2u);
}

TEST(DataRepair, KeepsTheRemainderOfATruncatedWalFile) {
  WorkedDisk disk(End::kKilled, /*checkpoint_at_end=*/false);
  const MemoryDisk::Image image = disk.files.image();
  std::size_t refused = 0;
  for (const std::string& path : disk.paths_in("/data/wal/")) {
    if (!path.ends_with(".wal")) continue;
    disk.files.restore(image);
    const std::string whole = disk.files.content(path);
    if (whole.size() < 3 * kWalBlock) continue;
    disk.files.set_content(path, whole.substr(0, whole.size() - kWalBlock));
    ++refused;
    const std::string text = refuse_and_repair(disk);
    EXPECT_THAT(text, HasSubstr("1 truncated file"));
    // The truncation loses at most one WAL record, which holds 20 messages.
    EXPECT_LE(lost(disk.whole, *disk.stored()), 20u) << path;
  }
  EXPECT_GT(refused, 0u);
}

TEST(DataRepair, RepairsACorruptWalAndCheckpointTogether) {
  WorkedDisk disk(End::kStopped, /*checkpoint_at_end=*/false);
  disk.files.flip_bit(WorkedDisk::checkpoint(1), 8 * 70);
  for (const std::string& path : disk.paths_in("/data/wal/")) {
    if (path.ends_with(".wal")) {
      disk.files.flip_bit(path, (kWalBlock + 50) * 8);
      break;
    }
  }
  refuse_and_repair(disk);
  EXPECT_LE(lost(disk.whole, *disk.stored()), 20u);
}

TEST(DataRepair, CountsTheRedeliveriesThatAMissingIndexCauses) {
  FaultyFileSystem files;
  Model whole;
  {
    ModelNode node(files, 1 << 20);
    ASSERT_TRUE(node.run(1, "E 1 1 100"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    ASSERT_TRUE(node.run(1, "S 1 10 19"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    whole = *node.stored();
    node.stop();
  }
  for (const std::string& path : files.paths()) {
    if (path.ends_with(".index")) {
      ASSERT_TRUE(files.remove(path).is_ok());
    }
  }
  const Repaired done = repair(files);
  EXPECT_THAT(done.text, HasSubstr("10 settled messages will be redelivered"));
  ModelNode node(files, 1 << 20);
  ASSERT_TRUE(node.opened().is_ok()) << node.opened().message();
  EXPECT_EQ(count(*node.stored()), 100u);
  EXPECT_EQ(count(whole), 90u);
}

TEST(DataRepair, ReportsACorruptIdentityAsUnresolved) {
  WorkedDisk disk(End::kStopped);
  disk.files.flip_bit("/data/identity", 80);
  const Repaired done = repair(disk.files);
  EXPECT_TRUE(done.status.is_ok());
  EXPECT_EQ(done.totals.repairs, 0u);
  EXPECT_EQ(done.totals.unresolved, 1u);
  EXPECT_THAT(done.text, HasSubstr("NOT identity: "));
}

TEST(DataRepair, MayBeInterruptedAnywhereAndRunAgain) {
  WorkedDisk disk(End::kStopped, /*checkpoint_at_end=*/false);
  disk.files.flip_bit(WorkedDisk::checkpoint(1), 8 * 70);
  for (const std::string& path : disk.paths_in("/data/wal/")) {
    if (path.ends_with(".wal")) {
      disk.files.flip_bit(path, (kWalBlock + 50) * 8);
      break;
    }
  }
  const MemoryDisk::Image image = disk.files.image();
  SeededRandom random(7);
  for (std::uint64_t nth = 1; nth < 3'000; nth += 2) {
    disk.files.restore(image);
    disk.files.halt_at(nth);
    const bool finished = repair(disk.files).status.is_ok() && !disk.files.halted();
    disk.files.crash(random);
    if (finished) break;
    const Repaired again = repair(disk.files);
    ASSERT_TRUE(again.status.is_ok()) << nth << " " << again.status.message();
    const auto stored = disk.stored();
    ASSERT_TRUE(stored) << nth << " " << disk.start().message() << "\n" << again.text;
    ASSERT_LE(lost(disk.whole, *stored), 20u) << nth << "\n" << again.text;
  }
}

/// The workload compacts, deletes and flushes segments after the last checkpoint. Some runs end in
/// a power loss.
TEST(DataRepair, RebuiltCheckpointNeitherLosesNorRedeliversMessages) {
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    FaultyFileSystem files;
    SeededRandom random(seed);
    Workload workload(seed, Workload::Kind::kRealistic);
    {
      ModelNode node(files, 4096, [&] { return static_cast<int>(random.below(4)); });
      ASSERT_TRUE(node.opened().is_ok());
      workload.run(node, 150);
      if (seed % 2 == 0) {
        files.halt_at(1 + random.below(200));
        workload.run(node, 150);
      }
    }
    if (files.halted()) {
      files.crash(random);
    } else {
      files.kill_process();
    }
    std::size_t damaged = 0;
    for (const std::string& path : files.paths()) {
      if (!path.ends_with("/checkpoint")) continue;
      files.flip_bit(path, 8 * 40);
      files.flip_bit(path, 8 * 41);
      ++damaged;
    }
    if (damaged == 0) continue;
    const Repaired done = repair(files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    ModelNode node(files, 4096);
    ASSERT_TRUE(node.opened().is_ok()) << "seed " << seed << " " << node.opened().message();
    EXPECT_EQ(workload.difference(node), "") << "seed " << seed << "\n" << done.text;
  }
}

TEST(DataRepair, DiscardsACorruptCopyUnlessItsSourcesAreDeleted) {
  std::size_t refused = 0;
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    FaultyFileSystem files;
    SeededRandom random(seed);
    Workload workload(seed, Workload::Kind::kRealistic);
    Model whole;
    {
      ModelNode node(files, 4096, [&] { return static_cast<int>(random.below(3)); });
      workload.run(node, 100 + static_cast<int>(random.below(60)));
      whole = *node.stored();
    }
    files.kill_process();
    for (const std::string& path : files.paths()) {
      const auto name = segment_of_file_name(path.substr(path.rfind('/') + 1), ".data");
      if (!name || name->generation == 0) continue;
      files.flip_bit(path, seed % 2 == 0 ? 8 * 20 : files.content(path).size() * 8 - 100);
    }
    if (ModelNode(files).opened().is_ok()) continue;
    ++refused;
    const Repaired done = repair(files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    ModelNode node(files, 4096);
    ASSERT_TRUE(node.opened().is_ok()) << "seed " << seed << " " << node.opened().message();
    const auto stored = node.stored();
    ASSERT_TRUE(stored);
    EXPECT_EQ(*stored, whole) << "seed " << seed << "\n" << done.text;
  }
  EXPECT_GT(refused, 3u);
}

TEST(DataRepair, RefusesSwappedOrRenamedWalFiles) {
  WorkedDisk disk(End::kKilled, /*checkpoint_at_end=*/false);
  const MemoryDisk::Image image = disk.files.image();
  std::vector<std::string> log;
  for (const std::string& path : disk.paths_in("/data/wal/")) {
    if (path.ends_with(".wal")) log.push_back(path);
  }
  ASSERT_GT(log.size(), 2u);
  const std::string spare = "/data/wal/" + wal_file_name(900);
  using Move = std::pair<std::string, std::string>;
  const std::vector<std::vector<Move>> damages{
      // Two WAL files swap names.
      {{log[0], spare}, {log[1], log[0]}, {spare, log[1]}},
      // One WAL file gets an unused name.
      {{log[0], spare}},
      // Three WAL files rotate their names.
      {{log[0], spare}, {log[1], log[0]}, {log[2], log[1]}, {spare, log[2]}}};
  for (const auto& moves : damages) {
    disk.files.restore(image);
    for (const auto& [from, to] : moves) ASSERT_TRUE(disk.files.rename(from, to).is_ok());
    EXPECT_EQ(disk.start().code(), Code::kCorruption);
    EXPECT_THAT(expect_repair_refused(disk.files), HasSubstr("expected at " + log[0]));
    move_misplaced_files_back(disk.files);
    EXPECT_EQ(disk.stored(), disk.whole);
  }
}

TEST(DataRepair, RefusesADuplicatedWalFile) {
  WorkedDisk disk(End::kKilled, /*checkpoint_at_end=*/false);
  const std::vector<std::string> paths = disk.paths_in("/data/wal/");
  disk.files.set_content("/data/wal/" + wal_file_name(900), disk.files.content(paths[0]));
  EXPECT_EQ(disk.start().code(), Code::kCorruption);
  EXPECT_THAT(expect_repair_refused(disk.files), HasSubstr("expected at " + paths[0]));
  move_misplaced_files_back(disk.files);
  EXPECT_EQ(disk.stored(), disk.whole);
}

/// Crashes during a segment split, then corrupts the checkpoint and the source segment.
TEST(DataRepair, RecoversMessagesFromAnInterruptedSplit) {
  FaultyFileSystem files;
  Model whole;
  {
    ModelNode node(files, 1 << 20);
    ASSERT_TRUE(node.run(1, "E 1 1 400"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    whole = *node.stored();
    node.stop();
  }
  const MemoryDisk::Image image = files.image();
  SeededRandom random(3);
  std::size_t tried = 0;
  std::size_t divided = 0;
  for (std::uint64_t nth = 1; nth < 2'000; ++nth) {
    files.restore(image);
    files.halt_at(nth);
    {
      ModelNode node(files, 4096);
      if (node.opened().is_ok() && node.run(1, "E 1 401 402")) {
        (void)node.checkpoint(ShardId{1});
        for (int i = 0; i < 20; ++i) node.poll();
      }
    }
    if (!files.halted()) break;
    files.crash(random);
    std::string source;
    std::vector<SegmentName> parts;
    for (const std::string& path : files.paths()) {
      const auto name = segment_of_file_name(path.substr(path.rfind('/') + 1), ".data");
      if (!name) continue;
      if (*name == SegmentName(Sequence{1})) source = path;
      if (name->generation > 0) {
        parts.push_back(*name);
      }
    }
    const bool first = std::any_of(parts.begin(), parts.end(), [](const SegmentName& part) {
      return part.first == Sequence{1};
    });
    if (source.empty() || !first) continue;
    ++tried;
    files.flip_bit(source, 8 * (SegmentHeader::kSize + MessageRecord::kSize + 5));
    files.flip_bit(source, 8 * (SegmentHeader::kSize + 17));
    const std::string index = source.substr(0, source.size() - 5) + ".index";
    ASSERT_TRUE(files.remove(index).is_ok());
    files.flip_bit(WorkedDisk::checkpoint(1), 8 * 40);
    files.flip_bit(WorkedDisk::checkpoint(1), 8 * 41);
    for (const std::string& path : files.paths()) {
      if (path.starts_with("/data/wal/")) {
        ASSERT_TRUE(files.remove(path).is_ok());
      }
    }
    const Repaired predicted = repair_dry_run(files);
    const Repaired done = repair(files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    EXPECT_EQ(done.text, predicted.text);
    divided += done.text.find("lacks messages that a compacted copy") != std::string::npos;
    EXPECT_TRUE(files.exists("/data/repair-now" + source.substr(5)));
    ModelNode node(files, 4096);
    ASSERT_TRUE(node.opened().is_ok()) << node.opened().message() << "\n" << done.text;
    const auto stored = node.stored();
    ASSERT_TRUE(stored) << done.text;
    for (const auto& [sequence, body] : whole.at(1)) {
      ASSERT_TRUE(stored->at(1).contains(sequence)) << nth << " " << sequence << "\n" << done.text;
    }
  }
  EXPECT_GT(tried, 2u);
  EXPECT_GT(divided, 2u);
}

/// Flips random bits in the WAL, checkpoints, indexes and `log_ends`.
TEST(DataRepair, BoundsTheLossAfterAnyFlippedMetadataBit) {
  WorkedDisk disk(End::kKilled, /*checkpoint_at_end=*/false);
  const MemoryDisk::Image image = disk.files.image();
  std::vector<std::string> paths;
  for (const std::string& path : disk.files.paths()) {
    const bool skip = path.ends_with(".data") || path.ends_with("/identity") ||
                      path.ends_with(".spare") || path.ends_with("queue_stat") ||
                      path.ends_with("/gc.reserve");
    if (!skip && !disk.files.content(path).empty()) paths.push_back(path);
  }
  SeededRandom random(11);
  std::size_t refused = 0;
  for (int i = 0; i < 120; ++i) {
    disk.files.restore(image);
    const std::string& path = paths[random.next_u64() % paths.size()];
    const std::uint64_t bits = disk.files.content(path).size() * 8;
    const std::uint64_t bit = random.next_u64() % bits;
    disk.files.flip_bit(path, bit);
    if (!disk.start().is_ok()) {
      ++refused;
      disk.files.restore(image);
      disk.files.flip_bit(path, bit);
      refuse_and_repair(disk);
    }
    const auto stored = disk.stored();
    ASSERT_TRUE(stored) << path << " bit " << bit;
    ASSERT_LE(lost(disk.whole, *stored), 40u) << path << " bit " << bit;
  }
  EXPECT_GT(refused, 5u);
}

}  // namespace
}  // namespace segue::storage
