// Swaps, renames and duplicates the segment files of a killed node. Check and repair must report
// the expected paths and change nothing, whatever the state of the checkpoints.

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "storage/check/recovery_dry_run.h"
#include "storage/segment/segment_format.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/killed_node.h"
#include "tests/storage/repair/misplaced_fixture.h"
#include "tests/storage/repair/repair_fixture.h"

namespace segue::storage {
namespace {

using Damage = void (*)(KilledNode&);

std::string directory_of(const std::string& path) {
  return path.substr(0, path.rfind('/'));
}
std::string index_of(const std::string& data) {
  return data.substr(0, data.size() - 5) + ".index";
}

/// Returns true if both paths name a compacted version of the same segment. Only the name records
/// the generation, so one in the place of the other is reported as corrupt, not as misplaced.
bool differ_only_in_generation(const std::string& one, const std::string& other) {
  const auto name_of = [](const std::string& path) {
    return *segment_of_file_name(path.substr(path.rfind('/') + 1), ".data");
  };
  return directory_of(one) == directory_of(other) && name_of(one).first == name_of(other).first &&
         name_of(one).generation > 0 && name_of(other).generation > 0;
}

/// Swaps the files of up to three pairs of segments, within one queue or between two queues.
void swap_some(KilledNode& node, bool of_two_queues, bool with_index) {
  const auto data = node.paths("/data/shards/", ".data");
  int left = 3;
  for (std::size_t i = 0; i < data.size() && left > 0; ++i) {
    for (std::size_t j = i + 1; j < data.size() && left > 0; ++j) {
      if ((directory_of(data[i]) == directory_of(data[j])) == of_two_queues) continue;
      if (differ_only_in_generation(data[i], data[j]) || node.random.below(2) == 0) continue;
      --left;
      swap_paths(node.files, data[i], data[j]);
      if (with_index) swap_paths(node.files, index_of(data[i]), index_of(data[j]));
    }
  }
}

/// Renames one segment of each queue.
template <typename Rename>
void rename_some(KilledNode& node, Rename rename) {
  std::map<std::string, std::vector<std::string>> queues;
  for (const std::string& path : node.paths("/data/shards/", ".data")) {
    queues[directory_of(path)].push_back(path);
  }
  for (const auto& [directory, paths] : queues) {
    const std::string& path = paths[node.random.below(paths.size())];
    SegmentName name = *segment_of_file_name(path.substr(directory.size() + 1), ".data");
    rename(node, name);
    const std::string to = directory + "/" + segment_file_name(name, ".data");
    if (node.files.exists(to)) continue;
    EXPECT_TRUE(node.files.rename(path, to).is_ok());
    if (node.random.below(2) == 0 && node.files.exists(index_of(path))) {
      EXPECT_TRUE(node.files.rename(index_of(path), index_of(to)).is_ok());
    }
  }
}

const std::map<std::string, Damage> kMisplacements{
    {"data of two queues", [](KilledNode& node) { swap_some(node, true, false); }},
    {"segments of two queues", [](KilledNode& node) { swap_some(node, true, true); }},
    {"data of a queue", [](KilledNode& node) { swap_some(node, false, false); }},
    {"segments of a queue", [](KilledNode& node) { swap_some(node, false, true); }},
    {"another first message",
     [](KilledNode& node) {
       rename_some(node, [](KilledNode& killed, SegmentName& name) {
         name.first = Sequence{1 + killed.random.below(2 * name.first.value + 100)};
       });
     }},
    {"another generation",
     [](KilledNode& node) {
       rename_some(node, [](KilledNode& killed, SegmentName& name) {
         // Rename only segments of generation 0. The others were written by GC, so a higher
         // generation would still be a valid name for them.
         if (name.generation == 0)
           name.generation = 1 + static_cast<std::uint32_t>(killed.random.below(4));
       });
     }},
    {"a copy under another name",
     [](KilledNode& node) {
       const auto data = node.paths("/data/shards/", ".data");
       for (const std::string& path : data) {
         const std::string to = directory_of(path) + "/" +
                                segment_file_name({Sequence{1 + node.random.below(500)}}, ".data");
         if (!node.files.exists(to)) node.files.set_content(to, node.files.content(path));
       }
     }},
    {"a copy under the name of a segment that is gone",
     [](KilledNode& node) {
       const auto data = node.paths("/data/shards/", ".data");
       for (const std::string& gone : node.named()) {
         auto others = data;
         std::erase_if(others,
                       [&](const auto& path) { return differ_only_in_generation(path, gone); });
         if (node.files.exists(gone) || others.empty()) continue;
         node.files.set_content(gone, node.files.content(others[node.random.below(others.size())]));
       }
     }},
};

const std::map<std::string, Damage> kCheckpoints{
    {"intact", [](KilledNode&) {}},
    {"older", [](KilledNode& node) { node.age_checkpoints(); }},
    {"damaged", [](KilledNode& node) { node.damage_checkpoints(); }},
    {"lost", [](KilledNode& node) { node.lose_checkpoints(); }},
};

class MisplacedSegments : public testing::TestWithParam<std::pair<std::string, std::string>> {};

TEST_P(MisplacedSegments, RepairRefusesAndMovingTheFilesBackLosesNothing) {
  const auto& [names, checkpoints] = GetParam();
  std::size_t moved = 0;
  for (std::uint64_t seed = 1; seed <= seeds(12) && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    KilledNode killed(seed);
    kCheckpoints.at(checkpoints)(killed);
    const Model wanted = killed.in_files();
    const auto original = contents(killed.files);
    kMisplacements.at(names)(killed);
    if (contents(killed.files) == original) continue;
    ++moved;
    SCOPED_TRACE(expect_repair_refused(killed.files));
    move_misplaced_files_back(killed.files);
    const Repaired done = repair(killed.files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    EXPECT_EQ(done.totals.unresolved, 0u) << done.text;
    EXPECT_TRUE(dry_run_recovery(killed.files, "/data").is_ok());
    ModelNode node(killed.files, 4096);
    ASSERT_TRUE(node.opened().is_ok()) << node.opened().message() << "\n" << done.text;
    const auto stored = node.stored();
    ASSERT_TRUE(stored) << done.text;
    EXPECT_EQ(lacks(*stored, wanted), "") << done.text;
    if (checkpoints == "intact") {
      EXPECT_EQ(*stored, killed.stored) << done.text;
      EXPECT_FALSE(done.totals.loss.any()) << done.text;
    }
  }
  if (names.find("a copy") == std::string::npos) {
    EXPECT_GT(moved, kSanitized ? 0u : 3u);
  }
}

std::vector<std::pair<std::string, std::string>> all_pairs() {
  std::vector<std::pair<std::string, std::string>> pairs;
  for (const auto& [names, misname] : kMisplacements) {
    for (const auto& [checkpoints, damage] : kCheckpoints) pairs.emplace_back(names, checkpoints);
  }
  return pairs;
}

INSTANTIATE_TEST_SUITE_P(Names, MisplacedSegments, testing::ValuesIn(all_pairs()),
                         [](const auto& tested) {
                           std::string name;
                           for (const char c : tested.param.first + "_" + tested.param.second) {
                             name += std::isalnum(c) ? c : '_';
                           }
                           return name;
                         });

/// With a corrupt header and footer, a file no longer identifies its segment.
TEST_P(MisplacedSegments, WithCorruptHeadersRepairSucceedsOrChangesNothing) {
  const auto& [names, checkpoints] = GetParam();
  for (std::uint64_t seed = 1; seed <= seeds(8) && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    KilledNode killed(seed);
    kCheckpoints.at(checkpoints)(killed);
    kMisplacements.at(names)(killed);
    for (const std::string& path : killed.paths("/data/shards/", "")) {
      const std::uint64_t bytes = killed.files.content(path).size();
      if (path.ends_with("checkpoint") || bytes < 200 || killed.random.below(2) == 0) continue;
      killed.files.flip_bit(path, 8 * killed.random.below(SegmentHeader::kSize));
      if (killed.random.below(2) == 0) killed.files.flip_bit(path, 8 * bytes - 100);
    }
    const auto before = contents(killed.files);
    const Repaired done = repair(killed.files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    if (done.totals.unresolved > 0) {
      EXPECT_TRUE(contents(killed.files) == before) << done.text;
      continue;
    }
    const Status started = ModelNode(killed.files, 4096).opened();
    EXPECT_TRUE(started.is_ok()) << started.message() << "\n" << done.text;
  }
}

TEST(KilledNodes, WithTheSameSeedLeaveTheSameFiles) {
  for (std::uint64_t seed = 1; seed <= seeds(12); ++seed) {
    KilledNode first(seed);
    KilledNode second(seed);
    EXPECT_TRUE(contents(first.files) == contents(second.files)) << "seed " << seed;
    EXPECT_TRUE(first.older == second.older) << "seed " << seed;
  }
}

TEST(RecoveryDryRun, FailsExactlyWhenStartupFails) {
  std::size_t refused = 0;
  for (std::uint64_t seed = 1; seed <= seeds(20) || (refused <= 5 && seed <= 20); ++seed) {
    for (const auto& [name, damage] : kCheckpoints) {
      KilledNode killed(seed);
      damage(killed);
      if (seed % 2 == 0) killed.damage_log(seed % 4 == 0);
      const auto before = contents(killed.files);
      const Status tried = dry_run_recovery(killed.files, "/data");
      EXPECT_TRUE(contents(killed.files) == before);
      const Status started = ModelNode(killed.files, 4096).opened();
      EXPECT_EQ(tried.code(), started.code()) << tried.message() << "\n" << started.message();
      refused += !started.is_ok();
    }
  }
  EXPECT_GT(refused, 5u);
}

TEST(OverlappingSegments, StopTheRepairBeforeItChangesAnything) {
  const auto fill = [](FaultyFileSystem& files, std::uint64_t segment_bytes) {
    ModelNode node(files, segment_bytes);
    ASSERT_TRUE(node.run(1, "E 1 1 200"));
    ASSERT_TRUE(node.checkpoint(ShardId{1}));
    node.stop();
  };
  FaultyFileSystem one_segment;
  FaultyFileSystem many_segments;
  fill(one_segment, 1 << 20);
  fill(many_segments, 4096);
  // Copy in a segment from another disk. Its file name is valid, so only its overlapping sequence
  // range shows that it does not belong here.
  for (const auto& [path, bytes] : contents(one_segment)) {
    if (path.ends_with(".data")) many_segments.set_content(path, bytes);
  }
  many_segments.flip_bit("/data/shards/1/checkpoint", 8 * 40);
  const auto before = contents(many_segments);
  const Repaired done = repair(many_segments);
  EXPECT_EQ(done.totals.unresolved, 1u) << done.text;
  EXPECT_THAT(done.text, testing::HasSubstr("overlap at sequence"));
  EXPECT_TRUE(contents(many_segments) == before);
}

TEST(HiddenSegmentCopy, BlocksStartupUntilTheMisplacedFileIsRemoved) {
  const std::size_t enough = kSanitized ? 1 : 4;
  std::size_t hidden = 0;
  for (std::uint64_t seed = 1; hidden < enough && seed <= 200 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    KilledNode killed(seed);
    kMisplacements.at("a copy under the name of a segment that is gone")(killed);
    const auto before = contents(killed.files);
    const Status started = dry_run_recovery(killed.files, "/data");
    // Startup may have failed earlier, on a different misplaced file.
    if (started.message().find("hides a copy") == std::string::npos) continue;
    ++hidden;
    EXPECT_EQ(started.code(), Code::kCorruption);
    EXPECT_EQ(ModelNode(killed.files, 4096).opened().code(), Code::kCorruption);
    EXPECT_TRUE(contents(killed.files) == before);
    expect_repair_refused(killed.files);
    move_misplaced_files_back(killed.files);
    const Repaired done = repair(killed.files);
    ASSERT_TRUE(done.status.is_ok()) << done.status.message();
    EXPECT_FALSE(done.totals.loss.any()) << done.text;
    ModelNode node(killed.files, 4096);
    ASSERT_TRUE(node.opened().is_ok()) << node.opened().message() << "\n" << done.text;
    EXPECT_EQ(*node.stored(), killed.stored) << done.text;
  }
  EXPECT_EQ(hidden, enough);
}

}  // namespace
}  // namespace segue::storage
