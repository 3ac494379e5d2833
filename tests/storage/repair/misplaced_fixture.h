#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "storage/check/misplaced_files.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/repair/repair_fixture.h"

namespace segue::storage {

/// Swaps two files or directories if both exist.
inline void swap_paths(FileSystem& files, const std::string& one, const std::string& other) {
  if (one == other || !files.exists(one) || !files.exists(other)) return;
  EXPECT_TRUE(files.rename(one, "/data/swap").is_ok());
  EXPECT_TRUE(files.rename(other, one).is_ok());
  EXPECT_TRUE(files.rename("/data/swap", other).is_ok());
}

/// Runs a data check and a repair. Expects them to report misplaced files but no lost messages, and
/// to leave all files unchanged. Returns the repair's output.
inline std::string expect_repair_refused(FaultyFileSystem& files) {
  const auto before = files.image();
  const Checked checked = check(files);
  const Repaired refused = repair(files);
  EXPECT_TRUE(refused.status.is_ok()) << refused.status.message();
  EXPECT_GT(refused.totals.unresolved, 0u) << refused.text;
  EXPECT_EQ(refused.totals.repairs, 0u) << refused.text;
  EXPECT_FALSE(refused.totals.loss.any());
  EXPECT_EQ(checked.totals.problems, refused.totals.unresolved) << checked.text();
  EXPECT_EQ(checked.totals.lost_messages, 0u);
  for (const CheckFinding& problem : checked.problems) {
    EXPECT_THAT(problem.what, testing::HasSubstr("expected at /data/"));
    EXPECT_THAT(refused.text, testing::HasSubstr(problem.file + ": " + problem.what));
  }
  const auto after = files.image();
  EXPECT_TRUE(after.files == before.files && after.directories == before.directories);
  return refused.text;
}

/// Does what the report advises: moves each file to its expected path, and removes duplicates.
inline void move_misplaced_files_back(FaultyFileSystem& files) {
  std::vector<std::pair<std::string, std::string>> removed;
  for (const MisplacedFile& file : find_misplaced_files(files, "/data")) {
    removed.emplace_back(file.expected_path, files.content(file.path));
    EXPECT_TRUE(files.remove(file.path).is_ok());
  }
  for (const auto& [path, bytes] : removed) {
    if (!files.exists(path)) files.set_content(path, bytes);
  }
}

}  // namespace segue::storage
