// Runs garbage collection under a random workload with power losses and full disks, and compares
// the recovered messages with a model.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdio>
#include <memory>
#include <set>
#include <sstream>
#include <string>

#include "storage/gc/segment_gc_policy.h"
#include "storage/segment/segment_index.h"
#include "tests/fakes/environment.h"
#include "tests/storage/crash_points.h"
#include "tests/storage/model_workload.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kSegmentBytes = 4096;
constexpr std::uint64_t kLargeBytes = 16 << 10;

/// Returns a function that randomly picks how many steps of background work each poll() runs. This
/// varies how that work interleaves with the node's own.
std::function<int()> random_steps(std::uint64_t seed) {
  auto random = std::make_shared<SeededRandom>(seed);
  return [random] { return static_cast<int>(random->below(5)); };
}

FileDiskDataCenter& disk_of(ModelNode& node) {
  return static_cast<FileDiskDataCenter&>(node.disk());
}

/// Polls and checkpoints until garbage collection is idle.
void collect_all(ModelNode& node) {
  for (int i = 0; i < 3000 && !node.dead(); ++i) {
    node.clock().advance(std::chrono::milliseconds(100));
    node.poll();
    const auto wanted = node.disk().take_wanted_checkpoints();
    for (const ShardId shard : wanted) EXPECT_TRUE(node.checkpoint(shard));
    if (wanted.empty() && disk_of(node).gc_is_idle()) return;
  }
  ADD_FAILURE() << "garbage collection does not finish";
}

/// Collects mismatches between a segment's actual state and its entry in the segment table.
class Differences {
 public:
  template <typename Value>
  void compare(const char* field, const Value& actual, const Value& table_has) {
    if (actual != table_has)
      text_ << " " << field << " " << actual << ", the table has " << table_has << ";";
  }
  std::string of(const std::string& path) const {
    return text_.str().empty() ? std::string() : path + ":" + text_.str();
  }

 private:
  std::ostringstream text_;
};

/// Whether the segments being verified belong to a running node (kLive) or were just recovered
/// (kRebuilt). Only kLive tolerates padded files and outdated expiry times.
enum class Table { kLive, kRebuilt };

/// Compares a segment's metadata with the model and the files. Returns the mismatches, or an empty
/// string. Adds the segment's compacted size to `valid_bytes`.
std::string verify_segment(const Segment& segment, const std::string& directory,
                           const ModelQueue& messages, FaultyFileSystem& files, Table table,
                           std::uint64_t& valid_bytes) {
  const std::string path = directory + segment_file_name(segment.name(), "");
  const auto index =
      files.open(directory + segment_file_name(segment.name(), ".index"), OpenMode::kRead);
  if (!index.is_ok()) return index.status().to_string();
  const std::uint64_t index_bytes = (*index)->size().value();
  const std::uint64_t entry_bytes = IndexEntry::size(segment.timed);
  const auto entries =
      read_index(**index, segment.first, 0,
                 static_cast<std::uint32_t>((index_bytes - IndexHeader::kSize) / entry_bytes));
  if (!entries.is_ok()) return entries.status().to_string();
  Differences problems;
  problems.compare("messages", entries->size(), std::size_t{segment.messages()});
  problems.compare("bytes of the index", index_bytes,
                   IndexEntry::file_offset(segment.messages(), segment.timed));
  if (entries->size() != segment.messages()) return problems.of(path);

  const bool sealed = segment.state == SegmentState::kSealed;
  const std::uint64_t fixed = SegmentHeader::kSize + (sealed ? SegmentFooter::kSize : 0);
  const std::uint64_t records_end = segment.data_bytes - (sealed ? SegmentFooter::kSize : 0);
  std::uint32_t valid = 0;
  std::uint64_t body_bytes = 0;
  std::uint64_t record_bytes = 0;
  SegmentExpiry first;
  for (std::uint32_t i = 0; i < segment.messages(); ++i) {
    const IndexEntry& entry = (*entries)[i];
    const Sequence sequence = segment.first.next(entry.sequence_offset);
    problems.compare("sequence", sequence.value, segment.sequences.at(i).value);
    const auto stored = messages.find(sequence.value);
    problems.compare("valid", stored != messages.end(), segment.validity.next_valid(i, i + 1) == i);
    if (stored == messages.end()) continue;
    ++valid;
    body_bytes += stored->second.size();
    record_bytes +=
        (i + 1 < entries->size() ? (*entries)[i + 1].data_offset : records_end) - entry.data_offset;
    first.add(entry.arrived_ms, entry.expiration_ms);
  }
  problems.compare("last sequence", segment.first.next(entries->back().sequence_offset).value,
                   segment.last().value);
  problems.compare("valid messages", valid, segment.validity.valid());
  problems.compare("valid bytes of bodies", body_bytes, segment.valid_body_bytes);
  const std::uint64_t copied =
      valid == 0 ? 0 : fixed + record_bytes + IndexEntry::file_offset(valid, segment.timed);
  problems.compare("valid bytes", copied, segment_usage(segment).valid_bytes);
  valid_bytes += copied;
  const bool rebuilt = table == Table::kRebuilt;
  problems.compare("earliest expiry",
                   rebuilt ? first.due(kNoExpiration)
                           : std::min(first.due(kNoExpiration), segment.expiry.due(kNoExpiration)),
                   segment.expiry.due(kNoExpiration));
  problems.compare("earliest arrival",
                   rebuilt ? first.arrival : std::min(first.arrival, segment.expiry.arrival),
                   segment.expiry.arrival);
  const std::uint64_t data_bytes =
      files.content(directory + segment_file_name(segment.name(), ".data")).size();
  // An unsealed segment written since startup is padded to a block boundary.
  const std::uint64_t blocks =
      (segment.data_bytes + SegmentFiles::kBlock - 1) / SegmentFiles::kBlock * SegmentFiles::kBlock;
  const bool as_written = !sealed && !rebuilt && data_bytes == blocks;
  problems.compare("bytes of data", data_bytes, as_written ? blocks : segment.data_bytes);
  if (sealed && valid > 1) {
    problems.compare("bytes beyond the limit",
                     std::max(data_bytes, kSegmentBytes + SegmentFooter::kSize) - kSegmentBytes,
                     std::uint64_t{SegmentFooter::kSize});
  }
  return problems.of(path);
}

/// Checks that the segment files, their in-memory metadata and the model agree, and that no queue
/// has more garbage than GC allows. Returns the first problem, or an empty string.
std::string verify_files(ModelNode& node, const Workload& workload, FaultyFileSystem& files,
                         Table origin) {
  for (std::uint64_t queue = 1; queue < 400; ++queue) {
    const SegmentTable* const table = disk_of(node).segment_store().table(QueueId{queue});
    const std::string directory = "/data/shards/" + std::to_string(queue % ModelNode::kShards) +
                                  "/queues/-" + std::to_string(queue);
    const auto names = files.list(directory);
    std::set<std::string> present;
    if (names.is_ok()) present.insert(names->begin(), names->end());
    present.erase("queue_stat");
    std::set<std::string> wanted;
    std::uint64_t bytes = 0;  // total size of the segments, excluding block padding
    std::uint64_t valid = 0;
    if (table != nullptr) {
      const auto stored = workload.model().find(queue);
      for (const auto& segment : table->segments()) {
        wanted.insert(segment_file_name(segment->name(), ".data"));
        wanted.insert(segment_file_name(segment->name(), ".index"));
        std::string problems = verify_segment(
            *segment, directory + "/",
            stored == workload.model().end() ? ModelQueue() : stored->second, files, origin, valid);
        if (!problems.empty()) return problems;
        bytes += segment->disk_bytes();
      }
    }
    if (present != wanted) {
      std::string text = directory + " has";
      for (const std::string& name : present) text += " " + name;
      text += " and should have";
      for (const std::string& name : wanted) text += " " + name;
      return text;
    }
    const std::uint64_t bound = 2 * valid + ModelNode::gc_options().thresholds.slack_bytes;
    if (bytes > bound) {
      return fmt::format("{} has {} bytes, of which {} are valid", directory, bytes, valid);
    }
  }
  return {};
}

/// Restarts the node and runs verify_files() on the recovered segments.
std::string verify_after_restart(const Workload& workload, FaultyFileSystem& files) {
  files.kill_process();  // releases the stopped node's directory lock
  ModelNode next(files, kSegmentBytes);
  if (!next.opened().is_ok()) return next.opened().to_string();
  const std::string problems = verify_files(next, workload, files, Table::kRebuilt);
  next.stop();
  return problems.empty() ? problems : "after a restart: " + problems;
}

/// Stops the node and verifies its files, both before and after a restart.
std::string stop_and_verify(ModelNode& node, const Workload& workload, FaultyFileSystem& files) {
  node.stop();
  const std::string problems = verify_files(node, workload, files, Table::kLive);
  return problems.empty() ? verify_after_restart(workload, files) : problems;
}

TEST(SegmentGcCrash, KeepsTheBoundAndTheMessagesThroughRestarts) {
  std::uint64_t copies = 0;
  for (std::uint64_t seed = 1; seed <= seeds(20); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    FaultyFileSystem files;
    Workload workload(seed, Workload::Kind::kGarbage);
    for (int incarnation = 0; incarnation < 3; ++incarnation) {
      ModelNode node(files, kSegmentBytes, random_steps(seed));
      ASSERT_TRUE(node.opened().is_ok()) << node.opened().to_string();
      ASSERT_EQ(workload.difference(node), "") << "seed " << seed << " incarnation " << incarnation;
      workload.run(node, 150);
      ASSERT_FALSE(node.dead());
      if (incarnation == 1) {
        files.kill_process();  // simulates kill -9, so even unsynced writes survive
        continue;
      }
      for (std::uint16_t shard = 0; shard < ModelNode::kShards; ++shard) {
        ASSERT_TRUE(node.checkpoint(ShardId{shard}));
      }
      collect_all(node);
      ASSERT_EQ(workload.difference(node), "") << "seed " << seed << " incarnation " << incarnation;
      copies += node.disk().stats().gc.copies;
      const GcStats gc = node.disk().stats().gc;
      ASSERT_LE(gc.copied_bytes, 2 * gc.reclaimed_bytes) << "seed " << seed;
      ASSERT_EQ(stop_and_verify(node, workload, files), "")
          << "seed " << seed << " incarnation " << incarnation;
    }
  }
  EXPECT_TRUE(kSanitized || copies > seeds(20)) << copies;
}

/// The disk and the model after a clean shutdown.
struct SavedState {
  MemoryDisk::Image disk;
  Workload workload;
};

/// Runs a node with a larger segment size, so that GC has oversized segments to split after a
/// restart.
void leave_large_segments(FaultyFileSystem& files, Workload& workload, std::uint64_t seed) {
  ModelNode node(files, kLargeBytes, random_steps(seed));
  workload.run(node, 120);
  for (std::uint16_t shard = 0; shard < ModelNode::kShards; ++shard) {
    EXPECT_TRUE(node.checkpoint(ShardId{shard}));
  }
  node.stop();
}

/// Runs a workload and cuts the power at the `nth` file system call. Then verifies that the node
/// recovers and keeps working. Some runs also crash during recovery. `before` is an optional
/// starting state. Returns false if a check fails or the workload ends before the crash.
bool crash_at(std::uint64_t seed, std::uint64_t nth, int steps, std::uint64_t& copies,
              CrashCounter& crashes, const SavedState* before = nullptr) {
  FaultyFileSystem files;
  SeededRandom random(seed * 1'000'003 + nth);
  Workload workload =
      before == nullptr ? Workload(seed, Workload::Kind::kGarbage) : before->workload;
  if (before != nullptr) files.restore(before->disk);
  bool crashed = false;
  {
    files.halt_at(nth);
    ModelNode node(files, kSegmentBytes, random_steps(seed));
    if (node.opened().is_ok()) workload.run(node, steps);
    crashed = files.halted();
  }
  copies += workload.copies();
  if (!crashed) return false;
  check_outcomes(crashes, files, workload, random,
                 "seed " + std::to_string(seed) + " call " + std::to_string(nth), [&] {
                   return std::make_unique<ModelNode>(files, kSegmentBytes, random_steps(nth));
                 });
  files.crash(random);
  for (std::uint64_t again = random.below(3); again > 0; --again) {
    files.halt_at(1 + random.below(60));
    {
      const ModelNode node(files, kSegmentBytes, random_steps(nth));
    }
    files.crash(random);
  }
  ModelNode node(files, kSegmentBytes, random_steps(nth));
  EXPECT_TRUE(node.opened().is_ok())
      << "seed " << seed << " call " << nth << ": " << node.opened().to_string();
  if (!node.opened().is_ok()) return false;
  std::string difference = workload.difference(node);
  EXPECT_EQ(difference, "") << "seed " << seed << " call " << nth;
  if (!difference.empty()) return false;
  workload.run(node, 15);
  for (std::uint16_t shard = 0; shard < ModelNode::kShards; ++shard) {
    EXPECT_TRUE(node.checkpoint(ShardId{shard}));
  }
  collect_all(node);
  difference = workload.difference(node);
  difference += stop_and_verify(node, workload, files);
  EXPECT_EQ(difference, "") << "seed " << seed << " call " << nth << " later";
  return difference.empty();
}

/// Returns the nth seed whose workload makes GC rewrite segments at least three times within
/// `steps` steps.
std::uint64_t seed_with_copies(std::uint64_t nth, int steps) {
  std::uint64_t seed = 0;
  while (nth > 0) {
    ++seed;
    FaultyFileSystem files;
    ModelNode node(files, kSegmentBytes, random_steps(seed));
    Workload workload(seed, Workload::Kind::kGarbage);
    workload.run(node, steps);
    if (workload.copies() >= 3) --nth;
  }
  return seed;
}

/// Returns the number of file system calls between the crash points to test. These tests are slow,
/// so they crash at every call only with SEGUE_SOAK=1.
std::uint64_t site_stride() {
  return is_soak() ? 1 : 5;
}

/// The seeds are divided among this many tests, which can run in parallel.
constexpr std::uint64_t kCrashShares = 3;
class SegmentGcCrashAnywhere : public ::testing::TestWithParam<std::uint64_t> {};

TEST_P(SegmentGcCrashAnywhere, LosesNothing) {
  std::uint64_t points = 0;
  std::uint64_t copies = 0;
  CrashCounter crashes;
  for (std::uint64_t share = GetParam(); share <= seeds(kCrashShares); share += kCrashShares) {
    const std::uint64_t seed = seed_with_copies(share, 60);
    std::printf("seed %d\n", static_cast<int>(seed));
    std::uint64_t nth = 1;
    for (; crash_at(seed, nth, 60, copies, crashes); nth += site_stride()) ++points;
    ASSERT_FALSE(HasFailure()) << "seed " << seed << " call " << nth;
  }
  if (GetParam() > seeds(kCrashShares)) GTEST_SKIP() << "fewer seeds under a sanitizer";
  crashes.report(334 / site_stride());
  EXPECT_GT(points, 100 / site_stride());
  EXPECT_TRUE(kSanitized || copies > points / 8) << copies;
}
INSTANTIATE_TEST_SUITE_P(Share, SegmentGcCrashAnywhere,
                         ::testing::Range<std::uint64_t>(1, kCrashShares + 1));

/// The crash sites are divided among this many tests, which can run in parallel.
constexpr std::uint64_t kSplitShares = 4;
class SegmentGcCrashDuringSplit : public ::testing::TestWithParam<std::uint64_t> {};

TEST_P(SegmentGcCrashDuringSplit, LosesNothing) {
  std::uint64_t points = 0;
  std::uint64_t copies = 0;
  CrashCounter crashes;
  for (std::uint64_t seed = 1; seed <= effort(); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    FaultyFileSystem files;
    Workload workload(seed, Workload::Kind::kGarbage);
    leave_large_segments(files, workload, seed);
    const SavedState saved{files.image(), workload};
    std::uint64_t nth = GetParam();
    for (; crash_at(seed, nth, 20, copies, crashes, &saved); nth += kSplitShares * site_stride())
      ++points;
    ASSERT_FALSE(HasFailure()) << "seed " << seed << " call " << nth;
  }
  crashes.report(67 / site_stride());
  EXPECT_GT(points, 50 / site_stride());
  EXPECT_TRUE(kSanitized || copies > points / 8) << copies << " of " << points;
}
INSTANTIATE_TEST_SUITE_P(Share, SegmentGcCrashDuringSplit,
                         ::testing::Range<std::uint64_t>(1, kSplitShares + 1));

TEST(SegmentGcCrash, SplitsOversizedSegmentsWithoutLosingMessages) {
  for (std::uint64_t seed = 1; seed <= seeds(20); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    FaultyFileSystem files;
    Workload workload(seed, Workload::Kind::kGarbage);
    leave_large_segments(files, workload, seed);
    {
      ModelNode node(files, kSegmentBytes, random_steps(seed));
      ASSERT_EQ(workload.difference(node), "") << "seed " << seed;
      workload.run(node, 20);
      for (std::uint16_t shard = 0; shard < ModelNode::kShards; ++shard) {
        ASSERT_TRUE(node.checkpoint(ShardId{shard}));
      }
      collect_all(node);
      ASSERT_EQ(workload.difference(node), "") << "seed " << seed;
      ASSERT_EQ(stop_and_verify(node, workload, files), "") << "seed " << seed;
    }
    ModelNode again(files, kSegmentBytes, random_steps(seed));
    ASSERT_EQ(workload.difference(again), "") << "seed " << seed;
  }
}

TEST(SegmentGcCrash, LosesNothingOnPowerLossInALongRun) {
  std::uint64_t copies = 0;
  CrashCounter crashes;
  for (std::uint64_t seed = 1; seed <= seeds(40); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    SeededRandom random(seed);
    crash_at(1000 + seed, 500 + random.below(4000), 600, copies, crashes);
    ASSERT_FALSE(HasFailure()) << "seed " << seed;
  }
  crashes.report(23);
  EXPECT_TRUE(kSanitized || copies > seeds(40)) << copies;
}

TEST(SegmentGcCrash, SurvivesNoSpaceAtEveryCall) {
  for (std::uint64_t seed = 1; seed <= effort(); ++seed) {
    std::printf("seed %d\n", static_cast<int>(seed));
    for (std::uint64_t nth = 1;; ++nth) {
      FaultyFileSystem files;
      Workload workload(seed, Workload::Kind::kGarbage);
      {
        ModelNode node(files, kSegmentBytes, random_steps(seed));
        ASSERT_TRUE(node.opened().is_ok());
        const std::uint64_t before = files.calls();
        files.fail_call(nth, Code::kNoSpace);
        workload.run(node, 60);
        if (files.calls() - before < nth) break;
        // NO_SPACE from a sync is fatal, like any failed sync.
        if (!node.dead()) {
          ASSERT_EQ(workload.difference(node), "") << "seed " << seed << " call " << nth;
          node.stop();
        }
      }
      files.kill_process();
      files.clear_faults();
      ModelNode node(files, kSegmentBytes, random_steps(seed));
      ASSERT_TRUE(node.opened().is_ok())
          << "seed " << seed << " call " << nth << ": " << node.opened().to_string();
      ASSERT_EQ(workload.difference(node), "") << "seed " << seed << " call " << nth;
    }
  }
}

TEST(SegmentGcCrash, RetriesStoresInOrderWhenTheirFailuresArriveSeparately) {
  FaultyFileSystem files;
  int steps = 100;
  ModelNode node(files, kSegmentBytes, [&] { return steps; });
  ASSERT_TRUE(node.run(2, "E 2 1 30"));
  for (int i = 0; i < 5; ++i) node.poll();
  files.fail_path(".data", FaultyFileSystem::kWrite, Code::kNoSpace, 1);
  node.store(2, 10);
  node.store(2, 10);
  steps = 1;
  node.poll();  // the first store() reports its failure; the second is still pending
  ASSERT_EQ(node.disk().stored(QueueId{2}).messages, 0u);
  node.store(2, 30);
  steps = 100;
  node.poll();
  ASSERT_TRUE(node.checkpoint(ModelNode::shard_of(2)));
  EXPECT_EQ(node.disk().stored(QueueId{2}).messages, 30u);
}

TEST(SegmentGcCrash, GivesSpaceBackOnAFullDisk) {
  // GC keeps a reserve of disk space and frees it when the disk is full. Two fixed seeds cover
  // other users of the freed space: a checkpoint (35) and the WAL (70).
  std::set<std::uint64_t> all_seeds{35, 70};
  for (std::uint64_t seed = 1; seed <= seeds(10); ++seed) all_seeds.insert(seed);
  for (const std::uint64_t seed : all_seeds) {
    std::printf("seed %d\n", static_cast<int>(seed));
    FaultyFileSystem files;
    Workload workload(seed, Workload::Kind::kGarbage);
    ModelNode node(files, kSegmentBytes, random_steps(seed));
    ASSERT_TRUE(node.opened().is_ok());
    workload.run(node, 100);
    const auto checkpoint = [&] {
      for (std::uint16_t shard = 0; shard < ModelNode::kShards; ++shard) {
        // Try twice, like a real node. On a full disk the first attempt fails, but frees the space
        // reserved for GC.
        EXPECT_TRUE(node.checkpoint(ShardId{shard}) || node.checkpoint(ShardId{shard}))
            << "seed " << seed;
      }
    };
    checkpoint();
    // Leave less free space than compacting a segment needs.
    files.set_capacity(files.used_bytes() + 1000);
    workload.settle_except(node, 20);
    for (int i = 0; i < 2000; ++i) Workload::poll(node);
    checkpoint();
    collect_all(node);
    ASSERT_EQ(workload.difference(node), "") << "seed " << seed;
    ASSERT_EQ(verify_files(node, workload, files, Table::kLive), "") << "seed " << seed;

    // Fill the disk again, this time while publishing.
    files.set_capacity(files.used_bytes() + 1000);
    workload.run(node, 200);
    ASSERT_FALSE(node.dead());
    ASSERT_EQ(workload.difference(node), "") << "seed " << seed;
    files.set_capacity(1ull << 40);
    checkpoint();
    collect_all(node);
    ASSERT_EQ(workload.difference(node), "") << "seed " << seed;
    // Verify after a restart, because failed writes leave partial data that only recovery removes.
    node.stop();
    ASSERT_EQ(verify_after_restart(workload, files), "") << "seed " << seed;
  }
}

}  // namespace
}  // namespace segue::storage
