// Swaps, renames and duplicates the shard directories of a killed node. Check and repair must
// report where each directory belongs, and must change nothing.

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "tests/storage/check/check_fixture.h"
#include "tests/storage/killed_node.h"
#include "tests/storage/repair/misplaced_fixture.h"
#include "tests/storage/repair/repair_fixture.h"

namespace segue::storage {
namespace {

const std::string kShard0Path = "/data/shards/0";
const std::string kShard1Path = "/data/shards/1";
const std::string kShard9Path = "/data/shards/9";

using ::testing::AllOf;
using ::testing::HasSubstr;

void copy_shard(KilledNode& node, const std::string& from, const std::string& to) {
  for (const std::string& path : node.paths(from + "/", "")) {
    node.files.set_content(to + path.substr(from.size()), node.files.content(path));
  }
}

class MisplacedShards : public testing::Test {
 protected:
  /// Calls `test` with several killed nodes on which both shards have a checkpoint.
  template <typename Test>
  void for_each_node(Test test) {
    std::size_t nodes = 0;
    for (std::uint64_t seed = 1; seed <= seeds(12) && !HasFailure(); ++seed) {
      SCOPED_TRACE("seed " + std::to_string(seed));
      KilledNode killed(seed);
      if (!killed.files.exists(kShard0Path + "/checkpoint")) continue;
      if (!killed.files.exists(kShard1Path + "/checkpoint")) continue;
      ++nodes;
      test(killed);
    }
    EXPECT_GT(nodes, kSanitized ? 0u : 3u);
  }
  /// Expects startup and repair to fail without changing any file. Returns the repair's output.
  static std::string expect_refused(KilledNode& killed) {
    const auto before = contents(killed.files);
    EXPECT_EQ(ModelNode(killed.files, 4096).opened().code(), Code::kCorruption);
    EXPECT_TRUE(contents(killed.files) == before);
    return expect_repair_refused(killed.files);
  }
  static testing::Matcher<std::string> expects_path(const std::string& path) {
    return HasSubstr("expected at " + path);
  }
};

TEST_F(MisplacedShards, DetectsSwappedDirectories) {
  for_each_node([&](KilledNode& killed) {
    swap_paths(killed.files, kShard0Path, kShard1Path);
    EXPECT_THAT(expect_refused(killed),
                AllOf(expects_path(kShard0Path), expects_path(kShard1Path)));
  });
}

TEST_F(MisplacedShards, DetectsSwappedDirectoriesWhenOneCheckpointIsLost) {
  for_each_node([&](KilledNode& killed) {
    killed.remove(kShard1Path + "/checkpoint");
    swap_paths(killed.files, kShard0Path, kShard1Path);
    EXPECT_THAT(expect_refused(killed), expects_path(kShard0Path));
  });
}

TEST_F(MisplacedShards, DetectsSwappedCheckpoints) {
  for_each_node([&](KilledNode& killed) {
    const auto original = contents(killed.files);
    swap_paths(killed.files, kShard0Path + "/checkpoint", kShard1Path + "/checkpoint");
    expect_refused(killed);
    move_misplaced_files_back(killed.files);
    EXPECT_TRUE(contents(killed.files) == original);
  });
}

TEST_F(MisplacedShards, DetectsACheckpointThatReplacedAnother) {
  for_each_node([&](KilledNode& killed) {
    EXPECT_TRUE(
        killed.files.rename(kShard0Path + "/checkpoint", kShard1Path + "/checkpoint").is_ok());
    EXPECT_THAT(expect_refused(killed), expects_path(kShard0Path + "/checkpoint"));
  });
}

TEST_F(MisplacedShards, DetectsADirectoryRenamedToAnUnknownShard) {
  for_each_node([&](KilledNode& killed) {
    EXPECT_TRUE(killed.files.rename(kShard1Path, kShard9Path).is_ok());
    EXPECT_THAT(expect_repair_refused(killed.files), expects_path(kShard1Path));
  });
}

TEST_F(MisplacedShards, DetectsADuplicatedDirectory) {
  for_each_node([&](KilledNode& killed) {
    copy_shard(killed, kShard1Path, kShard9Path);
    EXPECT_THAT(expect_repair_refused(killed.files), expects_path(kShard1Path));
  });
}

TEST_F(MisplacedShards, DetectsADuplicateWhenTheOriginalLostItsCheckpoint) {
  for_each_node([&](KilledNode& killed) {
    copy_shard(killed, kShard1Path, kShard9Path);
    killed.remove(kShard1Path + "/checkpoint");
    EXPECT_THAT(expect_repair_refused(killed.files), expects_path(kShard1Path));
  });
}

TEST_F(MisplacedShards, DetectsARenamedDirectoryWithoutACheckpoint) {
  std::size_t tested = 0;
  for_each_node([&](KilledNode& killed) {
    if (killed.paths(kShard1Path + "/queues/", ".data").empty()) return;
    ++tested;
    killed.remove(kShard1Path + "/checkpoint");
    EXPECT_TRUE(killed.files.rename(kShard1Path, kShard9Path).is_ok());
    EXPECT_THAT(expect_repair_refused(killed.files), expects_path("/data/shards/<shard number>"));
    EXPECT_TRUE(killed.files.rename(kShard9Path, kShard1Path).is_ok());
    EXPECT_EQ(repair(killed.files).totals.unresolved, 0u);
    EXPECT_TRUE(ModelNode(killed.files, 4096).opened().is_ok());
  });
  EXPECT_GT(tested, kSanitized ? 0u : 1u);
}

TEST_F(MisplacedShards, DetectsADirectoryCopiedOverAnotherShard) {
  for_each_node([&](KilledNode& killed) {
    for (const std::string& path : killed.paths(kShard1Path + "/", "")) killed.remove(path);
    copy_shard(killed, kShard0Path, kShard1Path);
    EXPECT_THAT(expect_refused(killed), expects_path(kShard0Path));
  });
}

}  // namespace
}  // namespace segue::storage
