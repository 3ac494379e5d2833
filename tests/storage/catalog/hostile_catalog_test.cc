// Runs check and repair on arbitrarily corrupted catalog.db files. Both must report the damage
// without crashing.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <string>

#include "storage/catalog/catalog_db.h"
#include "storage/io/posix_file_system.h"
#include "tests/fakes/environment.h"
#include "tests/fakes/process.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/repair/repair_fixture.h"
#include "tests/storage/worked_disk.h"

namespace segue::storage {
namespace {

constexpr const char* kCatalog = "/data/catalog.db";

/// Returns the bytes of a catalog with 20 queues.
std::string catalog_bytes() {
  const TempDir temporary;
  const std::string& directory = temporary.path();
  const std::string path = directory + "/catalog.db";
  {
    std::vector<v1::CatalogEntry> entries(1);
    entries[0].set_index(1);
    for (std::uint64_t id = 1; id <= 20; ++id) {
      auto* const queue = entries[0].add_changes()->mutable_queue_created();
      queue->set_id(id);
      queue->set_vhost("/");
      queue->set_name("queue " + std::to_string(id));
      queue->set_shard(static_cast<std::uint32_t>(id % 2));
      queue->set_durable(true);
    }
    EXPECT_TRUE(CatalogDb::open(path).value()->apply(entries).is_ok());
    EXPECT_TRUE(copy_catalog(path, directory + "/copy").is_ok());
  }
  PosixFileSystem posix;
  auto file = posix.open(directory + "/copy", OpenMode::kRead).value();
  std::string bytes(static_cast<std::size_t>(file->size().value()), '\0');
  EXPECT_TRUE(file->read(0, bytes.data(), bytes.size()).is_ok());
  return bytes;
}

struct HostileCatalog : testing::Test {
  HostileCatalog() : disk(WorkedDisk::End::kStopped), original(catalog_bytes()) {
    disk.files.set_content(kCatalog, original);
    image = disk.files.image();
  }
  /// Writes `bytes` to catalog.db, then runs check and repair. Returns true if the check finds
  /// damage. Fails the test if the repair disagrees.
  bool is_reported(const std::string& bytes, const std::string& what) {
    disk.files.restore(image);
    disk.files.set_content(kCatalog, bytes);
    const Checked found = check(disk.files, "/data", true);
    EXPECT_TRUE(found.status.is_ok()) << what << found.status.to_string();
    const bool damaged = found.text().find("problem: catalog.db") != std::string::npos;
    const Repaired done = repair(disk.files);
    EXPECT_TRUE(done.status.is_ok()) << what << done.status.to_string();
    if (done.totals.unresolved > 0) {  // the corruption changed the file's format version
      EXPECT_THAT(done.text, testing::HasSubstr("has format version")) << what;
      EXPECT_TRUE(damaged) << what;
      return true;
    }
    EXPECT_EQ(done.totals.repairs, damaged ? 1u : 0u) << what << done.text << found.text();
    EXPECT_EQ(disk.files.exists(kCatalog), !damaged) << what;
    EXPECT_EQ(check(disk.files, "/data", true).totals.problems, 0u) << what;
    return damaged;
  }

  WorkedDisk disk;
  std::string original;
  MemoryDisk::Image image;
};

TEST_F(HostileCatalog, DetectsACorruptSchema) {
  EXPECT_FALSE(is_reported(original, "whole"));
  for (const char* const name : {"queue_name", "checksum", "CREATE TABLE", "objects"}) {
    const std::size_t at = original.find(name);
    ASSERT_NE(at, std::string::npos) << name;
    std::string changed = original;
    changed[at + 1] ^= 0x04;
    EXPECT_TRUE(is_reported(changed, name)) << name;
  }
}

TEST_F(HostileCatalog, EveryFlippedBitIsReportedOrHarmless) {
  SeededRandom random(5);
  std::size_t reported = 0;
  constexpr std::size_t kPage = 4096;
  const std::size_t flips = is_soak() ? 1'500 : 450;
  for (std::size_t i = 0; i < flips; ++i) {
    // Aim every other flip at the first page, where SQLite stores the schema.
    const std::size_t bytes = i % 2 == 0 ? kPage : original.size();
    const std::uint64_t bit = random.below(8 * bytes);
    std::string changed = original;
    changed[bit / 8] = static_cast<char>(changed[bit / 8] ^ (1 << (bit % 8)));
    reported += is_reported(changed, "bit " + std::to_string(bit) + ": ");
    if (HasFailure()) break;
  }
  EXPECT_GT(reported, flips / 15);
}

TEST_F(HostileCatalog, HandlesTruncatedAndRandomContents) {
  SeededRandom random(6);
  for (int i = 0; i < 60; ++i) {
    std::string changed = original.substr(0, random.below(original.size()));
    for (int k = 0; k < 30 && !changed.empty(); ++k) {
      changed[random.below(changed.size())] = static_cast<char>(random.below(256));
    }
    (void)is_reported(changed, "case " + std::to_string(i) + ": ");
    if (HasFailure()) break;
  }
  for (const std::string& bytes : {std::string("x"), std::string(100, 'x'), original + original}) {
    (void)is_reported(bytes, std::to_string(bytes.size()) + " bytes: ");
  }
}

}  // namespace
}  // namespace segue::storage
