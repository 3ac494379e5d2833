#include "storage/backup/backup_manifest.h"

#include <gtest/gtest.h>

#include <string>

#include "storage/directory/checksummed_text.h"
#include "tests/fakes/faulty_file_system.h"

namespace segue::storage {
namespace {

BackupManifest example_manifest() {
  BackupManifest manifest;
  manifest.identity = {"a cluster", "n1", 32};
  manifest.id = 0xf0e1d2c3b4a59687;
  manifest.taken_ms = 1'700'000'000'123;
  manifest.online = true;
  manifest.files = {{"wal/0000000000000001.wal", 4096, 1},
                    {"shards/7/queues/a b%2F-9/00000000000000000001.data", 123456789012, ~0ull},
                    {"identity", 77, 0xabcdef}};
  return manifest;
}

Code code_of(const std::string& text) {
  const auto parsed = parse_backup_manifest("/b/manifest", text);
  return parsed.is_ok() ? Code::kOk : parsed.status().code();
}

TEST(BackupManifest, RoundTrips) {
  const BackupManifest manifest = example_manifest();
  const auto read = parse_backup_manifest("/b/manifest", format_backup_manifest(manifest));
  ASSERT_TRUE(read.is_ok()) << read.status().to_string();
  EXPECT_EQ(read->identity, manifest.identity);
  EXPECT_EQ(read->id, manifest.id);
  EXPECT_EQ(read->taken_ms, manifest.taken_ms);
  EXPECT_EQ(read->online, manifest.online);
  EXPECT_EQ(read->files, manifest.files);
  EXPECT_EQ(read->bytes(), 123456789012u + 4096 + 77);
}

TEST(BackupManifest, DetectsEveryFlippedBitAndTruncation) {
  const std::string original = format_backup_manifest(example_manifest());
  for (std::size_t size = 0; size < original.size(); ++size) {
    EXPECT_NE(code_of(original.substr(0, size)), Code::kOk) << size;
  }
  for (std::size_t at = 0; at < original.size(); ++at) {
    for (int bit = 0; bit < 8; ++bit) {
      std::string damaged = original;
      damaged[at] = static_cast<char>(damaged[at] ^ (1 << bit));
      EXPECT_EQ(code_of(damaged), Code::kCorruption) << at << " bit " << bit;
    }
  }
  EXPECT_EQ(code_of(original + "\n"), Code::kCorruption);
  EXPECT_EQ(code_of(original + original), Code::kCorruption);
}

TEST(BackupManifest, RejectsANewerVersion) {
  EXPECT_EQ(code_of(with_checksum("segue-backup 3\nwhatever: new\n")), Code::kInvalidConfig);
}

TEST(BackupManifest, OnlyVersionOneLacksAnId) {
  const std::string rest =
      "cluster: c\nnode: n\nshards: 1\ntaken ms: 1\nmode: offline\nfiles: 1\nbytes: 2\n"
      "file: 0000000000000001 2 identity\n";
  const auto old = parse_backup_manifest("/b/manifest", with_checksum("segue-backup 1\n" + rest));
  ASSERT_TRUE(old.is_ok()) << old.status().to_string();
  EXPECT_EQ(old->id, 0u);
  EXPECT_EQ(code_of(with_checksum("segue-backup 2\n" + rest)), Code::kCorruption);
}

TEST(BackupManifest, RejectsUnsafePathsDespiteAValidChecksum) {
  const std::string head =
      "segue-backup 1\ncluster: c\nnode: n\nshards: 1\ntaken ms: 1\nmode: offline\n";
  const auto with = [&](const std::string& path) {
    return with_checksum(head + "files: 2\nbytes: 3\nfile: 0000000000000001 1 " + path +
                         "\nfile: 0000000000000001 2 identity\n");
  };
  EXPECT_EQ(code_of(with("log_ends")), Code::kOk);
  for (const char* const path :
       {"/etc/passwd", "../x", "a/../../x", "a/..", "./a", "a//b", "a/", "", "identity"}) {
    EXPECT_EQ(code_of(with(path)), Code::kCorruption) << path;
  }
  EXPECT_EQ(code_of(with_checksum(head + "files: 0\nbytes: 0\n")), Code::kCorruption);
  EXPECT_EQ(code_of(with_checksum(head + "files: 99999999999999999999\nbytes: 0\n")),
            Code::kCorruption);
  EXPECT_EQ(code_of(with_checksum("segue-backup 1\n")), Code::kCorruption);
}

TEST(BackupManifest, IsWrittenAtomicallyAcrossPowerLoss) {
  for (std::uint64_t nth = 1;; ++nth) {
    FaultyFileSystem files;
    ASSERT_TRUE(files.make_directories("/b"));
    ASSERT_TRUE(files.sync_directory("/"));
    files.halt_at(nth);
    const Status written = write_backup_manifest(files, "/b", example_manifest());
    if (written.is_ok()) break;
    SeededRandom random(nth);
    files.crash(random);
    const auto read = read_backup_manifest(files, "/b");
    if (!read.is_ok()) {
      EXPECT_EQ(read.status().code(), Code::kInvalidConfig) << read.status().to_string();
    }
  }
}

}  // namespace
}  // namespace segue::storage
