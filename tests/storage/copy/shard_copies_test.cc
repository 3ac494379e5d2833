#include "storage/api/shard_copies.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "storage/backup/offline_backup.h"
#include "storage/copy/snapshot_format.h"
#include "tests/storage/check/check_fixture.h"
#include "tests/storage/copy/copy_fixture.h"
#include "tests/storage/repair/repair_fixture.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kUnlimitedWal = ~0ull;

/// Moves the shard while `workload` publishes, settles, compacts and checkpoints on the source.
void move_under_load(ModelNode& source, ModelNode& target, Workload& workload, std::uint64_t id) {
  auto from = source.disk().copies().export_shard(kMovedShard, kUnlimitedWal);
  from->continue_from(list_staged(target));
  int busy_chunks[2] = {};
  const auto chunks = read_snapshot(source, *from, [&](const SnapshotChunk& chunk) {
    if (++busy_chunks[chunk.final_round] < 6) workload.run(source, 8);
  });
  ASSERT_EQ(install_snapshot(target, chunks, id).message(), "");
  for (;;) {
    const auto records = next_records(source, *from, target.index(kMovedShard));
    ASSERT_EQ(records.status().message(), "");
    if (records->empty()) break;
    for (const ReplayedRecord& record : *records) {
      ASSERT_TRUE(target.run(1, std::string(record.command.view())));
      ASSERT_EQ(target.index(kMovedShard), record.index);
    }
  }
  ASSERT_EQ(moved_messages(target), moved_messages(source));
  from.reset();
  ASSERT_TRUE(drop_shard(source, id));
}

std::vector<SharedBytes> first_chunks(ModelNode& source, ModelNode& target, std::uint64_t count) {
  const auto from = source.disk().copies().export_shard(kMovedShard, kUnlimitedWal);
  from->continue_from(list_staged(target));
  std::vector<SharedBytes> chunks = read_snapshot(source, *from);
  chunks.resize(std::min<std::size_t>(count, chunks.size()));
  return chunks;
}

std::uint64_t size_of_chunks(const std::vector<SharedBytes>& chunks) {
  std::uint64_t bytes = 0;
  for (const SharedBytes& chunk : chunks) bytes += chunk.size();
  return bytes;
}

/// Gives the node a copy whose log is longer than that of SampleSnapshot, and is still in the WAL.
void fill_old_copy(ModelNode& node) {
  for (int i = 1; i <= 6; ++i) {
    EXPECT_TRUE(node.run(5, fmt::format("E 5 {0} {0}", i)) &&
                node.run(2, fmt::format("E 2 {0} {0}", i)));
    EXPECT_TRUE(i != 2 || node.checkpoint(kMovedShard));
  }
}

TEST(ShardCopies, MoveThereAndBackUnderLoad) {
  std::uint64_t compactions = 0;
  for (std::uint64_t seed = 1; seed <= seeds(12) && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    FaultyFileSystem files, other_files;
    SeededRandom random(seed);
    const auto steps = [&] { return static_cast<int>(random.below(4)); };
    Model expected;
    {
      ModelNode first(files, 4096, steps), second(other_files, 4096, steps);
      Workload workload(seed, Workload::Kind::kGarbage);
      workload.run(first, 60);
      ASSERT_NO_FATAL_FAILURE(move_under_load(first, second, workload, 1));
      EXPECT_EQ(*files.list("/data/shards/1"), std::vector<std::string>{"copy"});
      EXPECT_FALSE(files.exists("/data/export.links"));
      ASSERT_NO_FATAL_FAILURE(move_under_load(second, first, workload, 2));
      expected = *first.stored();
      compactions += workload.copies();
      files.crash(random);
    }
    const Checked checked = check(files);
    EXPECT_TRUE(checked.problems.empty()) << checked.text();
    ModelNode first(files), second(other_files);
    ASSERT_EQ(first.opened().message() + second.opened().message(), "");
    EXPECT_EQ(first.stored(), expected);
    EXPECT_EQ(first.disk().copies().copy(kMovedShard), (ShardCopy{2, 2, false}));
    EXPECT_EQ(second.disk().copies().copy(kMovedShard), (ShardCopy{0, 2, true}));
    EXPECT_EQ(moved_messages(second), Model());
  }
  EXPECT_GT(compactions, 0u);
}

TEST(ShardCopies, AnImportContinuesAfterARestartWithTheFilesThatItHas) {
  FaultyFileSystem files, other_files;
  ModelNode source(files);
  ASSERT_TRUE(source.run(1, "E 1 1 500"));
  std::optional<ModelNode> target(std::in_place, other_files);
  std::vector<SharedBytes> chunks = first_chunks(source, *target, 1000);
  const std::uint64_t total = size_of_chunks(chunks);
  chunks.resize(chunks.size() * 3 / 4);
  stage_chunks(*target, chunks);
  ASSERT_TRUE(target.emplace(other_files).opened());

  chunks = first_chunks(source, *target, 1000);
  EXPECT_LT(size_of_chunks(chunks), total / 3);
  ASSERT_TRUE(install_snapshot(*target, chunks, 1));
  EXPECT_EQ(moved_messages(*target), moved_messages(source));
  EXPECT_FALSE(other_files.exists("/data/shards/1/incoming"));
}

TEST(ShardCopies, StagedFilesMayBeOutdatedDamagedOrFromAnotherSource) {
  for (std::uint64_t seed = 1; seed <= seeds(12) && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    FaultyFileSystem files, other_files, target_files;
    SeededRandom random(seed);
    ModelNode source(files), other(other_files);
    Workload workload(seed, Workload::Kind::kGarbage);
    Workload(~seed, Workload::Kind::kGarbage).run(other, 60);
    for (int attempt = 0; attempt < 3; ++attempt) {
      workload.run(source, 20);
      {
        ModelNode target(target_files);
        ASSERT_EQ(target.opened().message(), "");
        const auto chunks =
            first_chunks(random.below(3) == 0 ? other : source, target, random.below(40));
        target_files.halt_at(1 + random.below(200));
        stage_chunks(target, chunks);
      }
      target_files.crash(random);
      for (const std::string& path : target_files.paths()) {
        const std::uint64_t bits = 8 * target_files.content(path).size();
        if (path.find("/incoming/") != std::string::npos && bits > 0 && random.below(5) == 0)
          target_files.flip_bit(path, random.below(bits));
      }
    }
    {
      ModelNode target(target_files);
      ASSERT_NO_FATAL_FAILURE(move_under_load(source, target, workload, 1));
    }
    const Checked checked = check(target_files);
    EXPECT_TRUE(checked.problems.empty()) << checked.text();
  }
}

TEST(ShardCopies, ARecycledCopyIsNotSentAgain) {
  FaultyFileSystem files, other_files;
  ModelNode source(files), target(other_files);
  ASSERT_TRUE(source.run(1, "E 1 1 500"));
  const auto all = first_chunks(source, target, 1000);
  ASSERT_TRUE(install_snapshot(target, all, 1));
  target.close(kMovedShard);
  ASSERT_TRUE(await_call<Status>(
      target, [&](auto done) { target.disk().copies().recycle(kMovedShard, 2, done); }));
  ASSERT_TRUE(source.run(1, "S 1 3 7"));

  const auto rest = first_chunks(source, target, 1000);
  EXPECT_LT(size_of_chunks(rest), size_of_chunks(all) / 4);
  ASSERT_TRUE(install_snapshot(target, rest, 3));
  EXPECT_EQ(moved_messages(target), moved_messages(source));
}

TEST(ShardCopies, TheMarkOfACopyThatIsSetAsideIsDurable) {
  FaultyFileSystem files;
  std::optional<ModelNode> node(std::in_place, files);
  ASSERT_TRUE(install_snapshot(*node, SampleSnapshot().chunks, 2));
  ASSERT_TRUE(await_call<Status>(
      *node, [&](auto done) { node->disk().copies().set_aside(kMovedShard, done); }));
  ASSERT_TRUE(node.emplace(files).opened());
  EXPECT_EQ(node->disk().copies().copy(kMovedShard), (ShardCopy{2, 2, false, true}));
  EXPECT_EQ(moved_messages(*node), SampleSnapshot().messages);
}

TEST(ShardCopies, APowerLossAtAnyCallLeavesOneWholeCopyOrATombstone) {
  const SampleSnapshot sample;
  FaultyFileSystem original;
  Model old_messages;
  {
    ModelNode node(original);
    fill_old_copy(node);
    old_messages = moved_messages(node);
  }
  CrashCounter crashes;
  bool halted = true;
  for (std::uint64_t call = 1; halted && !HasFailure(); ++call) {
    SCOPED_TRACE(call);
    FaultyFileSystem files;
    files.restore(original.image());
    std::uint64_t confirmed = 0;
    {
      ModelNode node(files);
      // The tombstone covers this record, which the power loss keeps from being written.
      ASSERT_TRUE(node.disk().append({kMovedShard, Epoch{1}, LogIndex{7}, "D 9", {}}));
      files.halt_at(call);
      // The snapshot is staged beside the old copy.
      const auto to = node.disk().copies().import_shard(kMovedShard, 3, 3);
      for (const SharedBytes& chunk : sample.chunks) to->write(chunk, [](const Status&) {});
      if (await_call<Status>(node, [&](auto done) { to->verify(done); }) && drop_shard(node, 1)) {
        const auto install = [&](auto done) { to->install(done); };
        confirmed = await_call<Result<RecoveredShard>>(node, install) ? 2 : 1;
      }
      halted = files.halted();
    }
    crashes.add_site();
    SeededRandom random(call);
    const MemoryDisk lost = files.disk();
    for (std::uint64_t outcome = 0; outcome < seeds(4); ++outcome) {
      files.put_back(lost);
      files.crash(random);
      crashes.add_image(files.fingerprint());
      const Checked checked = check(files);
      EXPECT_TRUE(checked.problems.empty()) << checked.text();
      ModelNode node(files);
      ASSERT_EQ(node.opened().message(), "");
      const ShardCopy copy = node.disk().copies().copy(kMovedShard).value();
      const std::uint64_t stage = copy.dropped ? 1 : copy.id == 3 ? 2 : 0;
      const Model expected[] = {old_messages, {}, sample.messages};
      EXPECT_GE(stage, confirmed);
      EXPECT_EQ(moved_messages(node), expected[stage]);
      EXPECT_EQ(node.stored()->at(2).size(), 6u);
      EXPECT_EQ(list_if_exists(files, "/data/shards/1/queues")->size(), expected[stage].size());
    }
  }
  crashes.report(80);
}

/// A node that has dropped its copy of the shard.
class DroppedShard : public testing::Test {
 protected:
  DroppedShard() {
    node_.emplace(files_);
    fill_old_copy(*node_);
    EXPECT_TRUE(drop_shard(*node_, 1));
  }
  ShardCopies& copies() { return node_->disk().copies(); }
  void expect_refused(const std::vector<SharedBytes>& chunks, Code code, const std::string& text) {
    const Status status = install_snapshot(*node_, chunks, 2);
    EXPECT_EQ(status.code(), code);
    EXPECT_NE(status.message().find(text), std::string::npos) << status.message();
    expect_only_tombstone();
  }
  void expect_only_tombstone() {
    for (int i = 0; i < 20; ++i) node_->poll();
    EXPECT_TRUE(copies().copy(kMovedShard)->dropped);
    EXPECT_EQ(*files_.list("/data/shards/1"), std::vector<std::string>{"copy"});
  }

  const SampleSnapshot sample_;
  FaultyFileSystem files_;
  std::optional<ModelNode> node_;
};

TEST_F(DroppedShard, NoLongerPinsTheWal) {
  EXPECT_EQ(node_->disk().pinning_log(), std::vector{ShardId{0}});
  EXPECT_EQ(copies().bytes(kMovedShard), 0u);
}

TEST_F(DroppedShard, AcceptsACopyWithAShorterLogAndPassesItOn) {
  ASSERT_TRUE(install_snapshot(*node_, sample_.chunks, 2));
  ASSERT_TRUE(node_->run(3, "E 3 6 9"));
  const Model expected = moved_messages(*node_);
  ASSERT_TRUE(node_.emplace(files_).opened());
  EXPECT_EQ(node_->index(kMovedShard), LogIndex{4});
  EXPECT_EQ(moved_messages(*node_), expected);
  FaultyFileSystem other_files;
  ModelNode other(other_files);
  Workload workload(1, Workload::Kind::kGarbage);
  move_under_load(*node_, other, workload, 3);
}

TEST_F(DroppedShard, CanBecomeAnEmptyShardAndBeRelabelled) {
  for (const std::uint64_t id : {1, 2}) {
    ASSERT_TRUE(await_call<Status>(
        *node_, [&](auto done) { copies().set_copy(kMovedShard, id, 9, done); }));
    ASSERT_TRUE(node_->run(1, fmt::format("E 1 {0} {0}", id)));
    ASSERT_TRUE(node_.emplace(files_).opened());
    EXPECT_EQ(copies().copy(kMovedShard), (ShardCopy{id, 9, false}));
    EXPECT_EQ(count(moved_messages(*node_)), id);
  }
}

TEST_F(DroppedShard, RefusesDamagedReorderedAndIncompleteSnapshots) {
  const auto& chunks = sample_.chunks;
  std::string flipped(chunks[0].view());
  flipped[200] ^= 1;
  expect_refused({SharedBytes::from(flipped)}, Code::kCorruption, "checksum");
  expect_refused({chunks[0], chunks[2]}, Code::kCorruption, "checksum");
  expect_refused({chunks[0], SharedBytes()}, Code::kCorruption, "truncated");
  expect_refused({chunks.begin(), chunks.end() - 1}, Code::kCorruption, "last chunk");
}

TEST_F(DroppedShard, RefusesHostilePieces) {
  const auto chunk_with = [](const std::string& path, std::uint64_t offset, std::size_t cut = 0) {
    std::string chunk;
    append_snapshot_piece(chunk, SnapshotPiece::Kind::kWrite, path, offset, 10);
    chunk.resize(chunk.size() - cut);
    finish_snapshot_chunk(chunk, 0);
    return std::vector{SharedBytes::from(chunk)};
  };
  const std::string file = "/00000000000000000001.data";
  for (const std::string& path : std::vector<std::string>{
           "copy", "../../identity", "queues/.." + file, "queues/q-1/../../../0/queues/q-2" + file,
           std::string("queues/..\0-1", 12) + file, file}) {
    expect_refused(chunk_with(path, 0), Code::kCorruption, "a path");
  }
  expect_refused(chunk_with("queues/q-1" + file, 1), Code::kCorruption, "gap");
  expect_refused(chunk_with("queues/q-1" + file, 0, 1), Code::kCorruption, "truncated");
}

TEST_F(DroppedShard, ReclaimsTheSpaceOfAnImportThatDoesNotFit) {
  files_.set_capacity(files_.used_bytes() + 3000);
  expect_refused(sample_.chunks, Code::kNoSpace, "queues");
}

TEST_F(DroppedShard, AnImportCanBeAbandonedAtAnyStep) {
  bool installed = false;
  for (int polls = 0; polls < 100; ++polls) {
    auto to = copies().import_shard(kMovedShard, 2, 2);
    for (const SharedBytes& chunk : sample_.chunks)
      to->write(chunk, [&](const Status&) { EXPECT_NE(to, nullptr); });
    to->verify(
        [&](const Status&) { to->install([&](const auto& shard) { installed = shard.is_ok(); }); });
    for (int i = 0; i < polls; ++i) node_->poll();
    if (installed) break;
    to.reset();
    EXPECT_FALSE(list_staged(*node_).empty());
    copies().discard_staged(kMovedShard);
    expect_only_tombstone();
    ASSERT_FALSE(installed);
  }
  EXPECT_TRUE(installed);
}

TEST_F(DroppedShard, IsBackedUpConsistentlyAroundAnInstall) {
  for (int polls = 0; polls < 16; ++polls) {
    SCOPED_TRACE(polls);
    const std::string backup = fmt::format("/backup{}", polls);
    auto to = copies().import_shard(kMovedShard, 2, 2);
    bool installed = false;
    for (const SharedBytes& chunk : sample_.chunks) to->write(chunk, [](const Status&) {});
    to->verify([&](const Status&) {
      to->install([&](const auto& shard) {
        node_->open(*shard);
        installed = node_->run(7, "D 7");
      });
    });
    for (int i = 0; i < polls; ++i) node_->poll();
    const bool installed_before = installed;
    ASSERT_TRUE(node_->disk().begin_backup({backup, 0, 1ull << 40}));
    for (int i = 0; i < 40; ++i) node_->poll();
    ASSERT_TRUE(installed);
    ASSERT_TRUE(restore(files_, backup, backup + "r", {}).is_ok());
    ModelNode restored(files_, 4096, {}, backup + "r");
    ASSERT_EQ(restored.opened().message(), "");
    const bool has_copy = restored.disk().copies().copy(kMovedShard)->id == 2;
    EXPECT_GE(has_copy, installed_before);
    EXPECT_EQ(moved_messages(restored), has_copy ? sample_.messages : Model());
    to.reset();
    ASSERT_TRUE(drop_shard(*node_, 2));
  }
}

TEST_F(DroppedShard, IsNotRevivedByARepair) {
  node_.reset();
  EXPECT_EQ(repair(files_).text, "");
  ASSERT_TRUE(install_snapshot(node_.emplace(files_), sample_.chunks, 2));
  ASSERT_TRUE(node_->run(3, "E 3 6 9"));
  const Model expected = moved_messages(*node_);
  node_.reset();
  EXPECT_EQ(repair(files_).text, "");
  ASSERT_TRUE(files_.remove("/data/shards/1/checkpoint"));
  EXPECT_EQ(ModelNode(files_).opened().code(), Code::kCorruption);
  EXPECT_EQ(repair(files_).status.message(), "");
  ASSERT_TRUE(node_.emplace(files_).opened());
  EXPECT_EQ(moved_messages(*node_), expected);
}

TEST_F(DroppedShard, ADamagedCopyFileStopsTheStart) {
  node_.reset();
  files_.flip_bit("/data/shards/1/copy", 200);
  EXPECT_EQ(ModelNode(files_).opened().code(), Code::kCorruption);
  EXPECT_TRUE(check(files_).mentions("/data/shards/1/copy"));
}

TEST(ShardCopies, AShardWithoutACopyFileIsCopyZeroAndIsNotOverwritten) {
  FaultyFileSystem files;
  {
    ModelNode node(files);
    ASSERT_TRUE(node.run(1, "E 1 1 5"));
  }
  ModelNode node(files);
  EXPECT_EQ(install_snapshot(node, SampleSnapshot().chunks, 1).code(), Code::kPreconditionFailed);
  for (int i = 0; i < 20; ++i) node.poll();
  EXPECT_EQ(node.disk().copies().copy(kMovedShard), ShardCopy());
  EXPECT_EQ(node.disk().copies().copy(ShardId{0}), std::nullopt);
}

TEST(ShardCopies, UnchangedFilesAreSentOnce) {
  FaultyFileSystem files;
  ModelNode node(files);
  ASSERT_TRUE(node.run(1, "E 1 1 500"));
  std::uint64_t sent = 0;
  read_snapshot(node, *node.disk().copies().export_shard(kMovedShard, 0),
                [&](const SnapshotChunk& chunk) { sent += chunk.bytes.size(); });
  EXPECT_GT(sent, node.disk().copies().bytes(kMovedShard));
  EXPECT_LT(sent, node.disk().copies().bytes(kMovedShard) * 12 / 10);
}

TEST(ShardCopies, ALostSegmentFailsTheExport) {
  FaultyFileSystem files;
  ModelNode node(files);
  ASSERT_TRUE(node.run(1, "E 1 1 100") && node.checkpoint(kMovedShard));
  const std::string queues = "/data/shards/1/queues";
  ASSERT_TRUE(
      files.remove(queues + "/" + files.list(queues)->front() + "/00000000000000000001.data"));
  const auto from = node.disk().copies().export_shard(kMovedShard, 0);
  auto chunk = next_chunk(node, *from);
  while (chunk && !chunk->last) chunk = next_chunk(node, *from);
  EXPECT_EQ(chunk.status().code(), Code::kCorruption);
}

TEST(ShardCopies, AStalledExportHoldsABoundedWal) {
  FaultyFileSystem files;
  ModelNode node(files);
  const auto from = node.disk().copies().export_shard(kMovedShard, 32 << 10);
  read_snapshot(node, *from);
  for (int i = 1; i <= 30; ++i) {
    ASSERT_TRUE(node.run(1, fmt::format("E 1 {0} {0}", i)) && node.checkpoint(kMovedShard));
    EXPECT_LE(node.disk().stats().wal_bytes, 48u << 10);
  }
  EXPECT_EQ(next_records(node, *from, LogIndex{0}).status().code(), Code::kResourceError);
}

}  // namespace
}  // namespace segue::storage
