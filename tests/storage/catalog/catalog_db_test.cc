#include "storage/catalog/catalog_db.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sqlite3.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "common/catalog/catalog_state.h"
#include "storage/catalog/catalog_sqlite.h"
#include "storage/io/posix_file_system.h"
#include "tests/fakes/process.h"

namespace segue::storage {
namespace {

/// Returns the changes of a loaded snapshot as one entry.
Result<v1::CatalogEntry> merged(const Result<PackedEntries>& snapshot) {
  if (!snapshot) return snapshot.status();
  v1::CatalogEntry all;
  all.set_index(snapshot->last_index().value);
  snapshot->each_change([&](const v1::CatalogChange& change) { *all.add_changes() = change; });
  return all;
}

class CatalogDbTest : public ::testing::Test {
 protected:
  std::string path() const { return directory_ + "/catalog.db"; }
  std::unique_ptr<CatalogDb> open() {
    auto catalog = CatalogDb::open(path());
    EXPECT_TRUE(catalog.is_ok()) << catalog.status().to_string();
    return std::move(*catalog);
  }
  std::string contents() const {
    std::ifstream in(path(), std::ios::binary);
    return {std::istreambuf_iterator<char>(in), {}};
  }
  /// Flips bits of a file that holds everything(), and expects that each is found or harmless. A
  /// prime `stride` samples all parts of a page without testing every bit.
  void expect_flipped_bits_found(std::size_t stride);

  const TempDir temporary_;
  const std::string directory_ = temporary_.path();
};

v1::CatalogEntry entry_of(std::uint64_t index) {
  v1::CatalogEntry entry;
  entry.set_index(index);
  return entry;
}

v1::QueueDefinition queue_of(std::uint64_t id, const std::string& name) {
  v1::QueueDefinition queue;
  queue.set_id(id);
  queue.set_vhost("/");
  queue.set_name(name);
  queue.set_shard(static_cast<std::uint32_t>(id % 32));
  queue.set_durable(true);
  return queue;
}

/// Returns an entry with every kind of object, using names that need SQL escaping.
v1::CatalogEntry everything() {
  v1::CatalogEntry entry = entry_of(5);
  auto* created = entry.add_changes()->mutable_cluster_created();
  created->set_cluster("prod");
  created->set_shard_count(2);
  created->set_catalog_id(~0ull);
  auto* member = entry.add_changes()->mutable_node_set();
  member->set_id("n0");
  member->set_state(v1::NodeMember::STATE_DRAINING);
  (*entry.add_changes()->mutable_routers_set()->mutable_endpoints())["r1"] = "ipc://r1";
  for (std::uint32_t shard = 0; shard < 2; ++shard) {
    auto* assigned = entry.add_changes()->mutable_shard_assigned();
    assigned->set_shard(shard);
    assigned->set_version(3);
    assigned->mutable_move()->set_copy(~0ull);
    assigned->set_node("n" + std::to_string(shard));
  }
  auto* vhost = entry.add_changes()->mutable_vhost_set();
  vhost->set_name("shop");
  vhost->set_max_queues(0);
  auto* exchange = entry.add_changes()->mutable_exchange_created();
  exchange->set_vhost("/");
  exchange->set_name("e'; DROP TABLE queues");
  exchange->set_type("topic");
  exchange->set_durable(true);
  (*exchange->mutable_arguments())["x"].set_int_value(-3);
  *entry.add_changes()->mutable_queue_created() = queue_of(7, std::string("nul\0inside", 10));
  v1::QueueDefinition exclusive = queue_of(1ull << 62, "queue \xF0\x9F\x98\x80");
  exclusive.set_exclusive(true);
  exclusive.mutable_owner()->set_router_id("r1");
  exclusive.mutable_owner()->set_session_id(99);
  (*exclusive.mutable_arguments())["x-max-length"].set_int_value(10);
  *entry.add_changes()->mutable_queue_created() = exclusive;
  auto* binding = entry.add_changes()->mutable_binding_created();
  binding->set_number(3);
  binding->set_vhost("/");
  binding->set_exchange("e'; DROP TABLE queues");
  binding->set_queue("queue \xF0\x9F\x98\x80");
  binding->set_routing_key("a.*.#");
  auto* policy = entry.add_changes()->mutable_policy_set();
  policy->set_vhost("/");
  policy->set_name("p';");
  policy->set_pattern("^q");
  policy->set_apply_to("queues");
  policy->set_priority(-7);
  (*policy->mutable_definition())["max-length"].set_int_value(5);
  auto* user = entry.add_changes()->mutable_user_set();
  user->set_name("o'hara");
  user->set_password_hash("abc=");
  user->set_administrator(true);
  user->add_tags("monitoring");
  user->add_tags("administrator");
  auto* permission = entry.add_changes()->mutable_permission_set();
  permission->set_vhost("shop");
  permission->set_user("o'hara");
  permission->set_write("^q';");
  auto* epoch = entry.add_changes()->mutable_epoch_started();
  epoch->set_id(~0ull);
  epoch->set_first_index(4);
  epoch->set_skipped_queue_id(8);
  epoch->set_first_queue_id(90);
  entry.add_changes()->set_node_awaited("n1");
  auto* used = entry.add_changes()->mutable_numbers_used();
  used->set_last_queue_id(1ull << 62);
  used->set_last_binding_number(40);
  return entry;
}

void CatalogDbTest::expect_flipped_bits_found(std::size_t stride) {
  const std::string image = contents();
  ASSERT_GT(image.size(), 8192u);
  std::size_t refused = 0;
  for (std::size_t bit = 0; bit < image.size() * 8; bit += stride) {
    std::string damaged = image;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << (bit % 8)));
    for (const char* extra : {"-wal", "-shm"}) std::filesystem::remove(path() + extra);
    std::ofstream(path(), std::ios::binary) << damaged;
    auto catalog = CatalogDb::open(path());
    if (!catalog.is_ok()) {
      ++refused;
      continue;
    }
    const auto loaded = merged((*catalog)->load());
    if (!loaded.is_ok()) {
      ++refused;
    } else {
      EXPECT_EQ(loaded->DebugString(), everything().DebugString()) << "bit " << bit;
    }
  }
  EXPECT_GT(refused, 5u);
}

TEST_F(CatalogDbTest, BeginsEmpty) {
  auto catalog = open();
  EXPECT_EQ(catalog->applied(), CatalogIndex{0});
  EXPECT_EQ(merged(catalog->load())->changes_size(), 0);
}

TEST_F(CatalogDbTest, LoadsEverythingAfterReopening) {
  const v1::CatalogEntry entry = everything();
  ASSERT_TRUE(open()->apply(std::span(&entry, 1)).is_ok());
  auto catalog = open();
  EXPECT_EQ(catalog->applied(), CatalogIndex{5});
  const auto loaded = merged(catalog->load());
  ASSERT_TRUE(loaded.is_ok()) << loaded.status().to_string();
  EXPECT_EQ(loaded->DebugString(), entry.DebugString());
}

TEST_F(CatalogDbTest, RemembersUsedIdsAfterDeletion) {
  std::vector<v1::CatalogEntry> entries;
  entries.push_back(entry_of(1));
  *entries[0].add_changes()->mutable_queue_created() = queue_of(9, "q");
  entries[0].add_changes()->mutable_binding_created()->set_number(4);
  entries[0].add_changes()->mutable_exchange_created()->set_name("e");
  entries.push_back(entry_of(2));
  entries[1].add_changes()->set_binding_deleted(4);
  entries[1].add_changes()->mutable_exchange_deleted()->set_name("e");
  entries[1].add_changes()->set_queue_deleted(9);
  ASSERT_TRUE(open()->apply(entries).is_ok());
  const auto loaded = merged(open()->load());
  ASSERT_EQ(loaded->changes_size(), 1);
  EXPECT_EQ(loaded->changes(0).numbers_used().last_queue_id(), 9u);
  EXPECT_EQ(loaded->changes(0).numbers_used().last_binding_number(), 4u);
}

TEST_F(CatalogDbTest, PoliciesAndVirtualHostsAreReplacedAndDeleted) {
  std::vector<v1::CatalogEntry> entries{everything(), entry_of(6), entry_of(7)};
  auto* policy = entries[1].add_changes()->mutable_policy_set();
  policy->set_vhost("/");
  policy->set_name("p';");
  policy->set_pattern("other");
  entries[1].add_changes()->mutable_vhost_set()->set_name("shop");
  ASSERT_TRUE(open()->apply(std::span(entries).first(2)).is_ok());
  CatalogState state;
  state.apply(*merged(open()->load()));
  EXPECT_EQ(state.policies().find("/", "p';")->pattern(), "other");
  EXPECT_FALSE(state.find_vhost("shop")->has_max_queues());
  entries[2].add_changes()->mutable_policy_deleted()->set_vhost("/");
  entries[2].mutable_changes(0)->mutable_policy_deleted()->set_name("p';");
  entries[2].add_changes()->set_vhost_deleted("shop");
  ASSERT_TRUE(open()->apply(std::span(entries).last(1)).is_ok());
  CatalogState after;
  after.apply(*merged(open()->load()));
  EXPECT_EQ(after.policies().size().policies, 0u);
  EXPECT_EQ(after.find_vhost("shop"), nullptr);
}

TEST_F(CatalogDbTest, UsersAndPermissionsAreReplacedAndDeleted) {
  std::vector<v1::CatalogEntry> entries{everything(), entry_of(6), entry_of(7)};
  entries[1].add_changes()->mutable_user_set()->set_name("o'hara");
  v1::PermissionDefinition* permission = entries[1].add_changes()->mutable_permission_set();
  permission->set_vhost("shop");
  permission->set_user("o'hara");
  permission->set_read("other");
  ASSERT_TRUE(open()->apply(std::span(entries).first(2)).is_ok());
  CatalogState state;
  state.apply(*merged(open()->load()));
  EXPECT_FALSE(state.users().is_administrator("o'hara"));
  EXPECT_EQ(state.users().find_permission("shop", "o'hara")->read(), "other");
  EXPECT_EQ(state.users().find_permission("shop", "o'hara")->write(), "");
  v1::PermissionKey* key = entries[2].add_changes()->mutable_permission_deleted();
  key->set_vhost("shop");
  key->set_user("o'hara");
  ASSERT_TRUE(open()->apply(std::span(entries).last(1)).is_ok());
  CatalogState after;
  after.apply(*merged(open()->load()));
  EXPECT_EQ(after.users().find_permission("shop", "o'hara"), nullptr);
  EXPECT_EQ(after.users().count(), 1u);
  v1::CatalogEntry last = entry_of(8);
  last.add_changes()->set_user_deleted("o'hara");
  ASSERT_TRUE(open()->apply(std::span(&last, 1)).is_ok());
  CatalogState none;
  none.apply(*merged(open()->load()));
  EXPECT_EQ(none.users().count(), 0u);
}

void run_sql(const std::string& path, const std::string& sql) {
  sqlite3* database = nullptr;
  ASSERT_EQ(sqlite3_open(path.c_str(), &database), SQLITE_OK);
  ASSERT_EQ(sqlite3_exec(database, sql.c_str(), nullptr, nullptr, nullptr), SQLITE_OK)
      << sqlite3_errmsg(database);
  sqlite3_close(database);
}

TEST_F(CatalogDbTest, ObjectsWithSimilarNamesHaveTheirOwnRows) {
  v1::CatalogEntry entry = entry_of(1);
  for (const bool is_operator : {false, true}) {
    for (const auto& [vhost, name] : {std::pair("a", "bc"), std::pair("ab", "c")}) {
      v1::PolicyDefinition& policy = *entry.add_changes()->mutable_policy_set();
      policy.set_vhost(vhost);
      policy.set_name(name);
      policy.set_is_operator(is_operator);
    }
  }
  ASSERT_TRUE(open()->apply(std::span(&entry, 1)).is_ok());
  EXPECT_EQ(merged(open()->load())->DebugString(), entry.DebugString());
}

TEST_F(CatalogDbTest, ACorruptKindDoesNotHideARow) {
  ASSERT_TRUE(open()->apply(std::vector{everything()}).is_ok());
  std::string damaged = contents();
  // The kind is stored directly before the key. This is the row of binding 3.
  const std::string row = "\x08" + fmt::format("{:020}", 3);
  ASSERT_NE(damaged.find(row), std::string::npos);
  damaged[damaged.find(row)] = 0;
  std::ofstream(path(), std::ios::binary) << damaged;
  PosixFileSystem files;
  EXPECT_EQ(CatalogDb::peek(files, path()).status().code(), Code::kCorruption);
}

TEST_F(CatalogDbTest, AnUpdatedQueueIsLoadedAsCreated) {
  std::vector<v1::CatalogEntry> entries{entry_of(1), entry_of(2)};
  v1::QueueDefinition queue = queue_of(1, "q");
  *entries[0].add_changes()->mutable_queue_created() = queue;
  (*queue.mutable_arguments())["x-max-length"].set_int_value(10);
  *entries[1].add_changes()->mutable_queue_updated() = queue;
  ASSERT_TRUE(open()->apply(entries).is_ok());
  EXPECT_EQ(merged(open()->load())->changes(0).queue_created().DebugString(), queue.DebugString());
}

TEST_F(CatalogDbTest, OlderAndNewerFilesAreRefusedAndLeftUnchanged) {
  ASSERT_TRUE(open()->replace_all({everything()}, CatalogIndex(5)));
  PosixFileSystem files;
  for (const int version : {6, 8}) {
    run_sql(path(), fmt::format("PRAGMA user_version={}", version));
    const std::string before = contents();
    for (const Status& status :
         {CatalogDb::peek(files, path()).status(), CatalogDb::open(path()).status()}) {
      EXPECT_EQ(status.code(), Code::kInvalidConfig) << version;
      EXPECT_NE(status.message().find("has format version"), std::string::npos) << version;
    }
    EXPECT_EQ(contents(), before) << version;
  }
}

/// A serialized CatalogChange whose field 1000 is 1.
constexpr char kUnknownChange[] = "\xc0\x3e\x01";

TEST_F(CatalogDbTest, RefusesToSaveAnEntryWithAnUnknownChange) {
  auto catalog = open();
  v1::CatalogEntry entry = everything();
  ASSERT_TRUE(entry.add_changes()->ParseFromString(kUnknownChange));
  EXPECT_EQ(catalog->apply(std::span(&entry, 1)).code(), Code::kInvalidConfig);
  EXPECT_EQ(catalog->replace_all({entry}, CatalogIndex(5)).code(), Code::kInvalidConfig);
  EXPECT_EQ(catalog->applied().value, 0u);
  EXPECT_EQ(merged(catalog->load())->changes_size(), 0);
}

TEST_F(CatalogDbTest, RefusesToReadAnUnknownChange) {
  ASSERT_TRUE(open()->replace_all({everything()}, CatalogIndex(5)));
  {
    const auto database = CatalogSqlite::open(path(), [](const Status&) {});
    const auto insert = (*database)->statement("INSERT INTO objects VALUES (?, ?, ?, ?, ?)");
    CatalogRowWriter row(*insert);
    row << std::uint64_t{99} << "key"
        << "name";
    row.blob(kUnknownChange).end();
    ASSERT_TRUE((*database)->run(*insert, "writing a row"));
  }
  PosixFileSystem files;
  EXPECT_EQ(CatalogDb::peek(files, path()).status().code(), Code::kInvalidConfig);
  EXPECT_EQ(open()->load().status().code(), Code::kInvalidConfig);
}

TEST_F(CatalogDbTest, ForgetsTheSameEpochsAsTheCatalogInMemory) {
  v1::CatalogEntry entry;
  entry.set_index(CatalogEpochs::kMaxEpochs + 1);
  for (std::uint64_t index = 1; index <= entry.index(); ++index) {
    entry.add_changes()->mutable_epoch_started()->set_first_index(index);
  }
  CatalogState state;
  state.apply(entry);
  EXPECT_EQ(state.epochs().all().front().first_index(), 2u);
  ASSERT_TRUE(open()->replace_all({entry}, state.index()));
  EXPECT_EQ(merged(open()->load())->changes(0).epoch_started().first_index(), 2u);
}

TEST_F(CatalogDbTest, SkipsEntriesThatWereAlreadyApplied) {
  auto catalog = open();
  const v1::CatalogEntry entry = everything();
  ASSERT_TRUE(catalog->apply(std::span(&entry, 1)).is_ok());
  v1::CatalogEntry again = entry_of(5);
  again.add_changes()->set_queue_deleted(7);
  ASSERT_TRUE(catalog->apply(std::span(&again, 1)).is_ok());
  EXPECT_EQ(merged(catalog->load())->DebugString(), entry.DebugString());
}

TEST_F(CatalogDbTest, RedeclaredQueueReplacesTheOldRow) {
  std::vector<v1::CatalogEntry> entries{entry_of(1), entry_of(2)};
  *entries[0].add_changes()->mutable_queue_created() = queue_of(1, "q");
  *entries[1].add_changes()->mutable_queue_created() = queue_of(2, "q");
  auto catalog = open();
  ASSERT_TRUE(catalog->apply(entries).is_ok());
  EXPECT_EQ(merged(catalog->load())->changes(0).queue_created().id(), 2u);
}

TEST_F(CatalogDbTest, ReplacesAllByASnapshot) {
  auto catalog = open();
  v1::CatalogEntry old = entry_of(3);
  *old.add_changes()->mutable_queue_created() = queue_of(1, "old");
  ASSERT_TRUE(catalog->apply(std::span(&old, 1)).is_ok());
  CatalogState state;
  state.apply(everything());
  ASSERT_TRUE(catalog->replace_all(state.snapshot(2), CatalogIndex{8}).is_ok());
  EXPECT_EQ(catalog->applied(), CatalogIndex{8});
  const auto loaded = merged(open()->load());
  EXPECT_EQ(loaded->index(), 8u);
  CatalogState again;
  again.apply(*loaded);
  ASSERT_TRUE((*again.snapshot().begin()).changes().rbegin()->has_numbers_used());  // one entry
  v1::CatalogEntry before = *state.snapshot().begin();
  before.set_index(8);
  EXPECT_EQ((*again.snapshot().begin()).DebugString(), before.DebugString());
}

TEST_F(CatalogDbTest, RejectsAFileThatIsNotACatalog) {
  {
    std::ofstream(path()) << std::string(5000, 'x');
  }
  const auto catalog = CatalogDb::open(path());
  EXPECT_EQ(catalog.status().code(), Code::kCorruption);
  EXPECT_NE(catalog.status().message().find(path()), std::string::npos);
}

TEST_F(CatalogDbTest, NeverLoadsWrongDataAfterAFlippedBit) {
  const v1::CatalogEntry entry = everything();
  ASSERT_TRUE(open()->apply(std::span(&entry, 1)).is_ok());
  expect_flipped_bits_found(127);
}

TEST_F(CatalogDbTest, LoadsAHundredThousandQueues) {
  auto catalog = open();
  for (std::uint64_t id = 1; id <= 100'000; id += 1000) {
    v1::CatalogEntry entry = entry_of(id);
    for (std::uint64_t i = id; i < id + 1000; ++i) {
      *entry.add_changes()->mutable_queue_created() = queue_of(i, "queue-" + std::to_string(i));
    }
    ASSERT_TRUE(catalog->apply(std::span(&entry, 1)).is_ok());
  }
  EXPECT_EQ(merged(open()->load())->changes_size(), 100'001);
}

TEST_F(CatalogDbTest, HasThePermissionsOfAllOtherFiles) {
  const std::string other = directory_ + "/other";
  ASSERT_TRUE(PosixFileSystem().open(other, OpenMode::kReadWrite).is_ok());
  const auto catalog = open();
  ASSERT_TRUE(catalog->apply(std::vector{everything()}).is_ok());
  ASSERT_TRUE(copy_catalog(path(), directory_ + "/copy").is_ok());
  const auto wanted = std::filesystem::status(other).permissions();
  for (const std::string& file : {path(), path() + "-wal", directory_ + "/copy"}) {
    EXPECT_EQ(std::filesystem::status(file).permissions(), wanted) << file;
  }
}

}  // namespace
}  // namespace segue::storage
