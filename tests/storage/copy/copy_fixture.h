#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/storage/model_workload.h"

namespace segue::storage {

/// The shard of the queues with odd ids.
inline constexpr ShardId kMovedShard{1};

/// Calls `start` with a callback, and polls the node until that callback has run.
template <typename Value, typename Start>
Value await_call(ModelNode& node, Start start) {
  auto result = std::make_shared<std::optional<Value>>();
  start([result](Value value) { *result = std::move(value); });
  for (int i = 0; i < 10'000 && !result->has_value(); ++i) Workload::poll(node);
  return result->value_or(Status(Code::kTimeout, "the callback did not run"));
}

inline Status drop_shard(ModelNode& node, std::uint64_t version) {
  node.close(kMovedShard);
  return await_call<Status>(
      node, [&](auto done) { node.disk().copies().drop(kMovedShard, version, done); });
}

inline Result<SnapshotChunk> next_chunk(ModelNode& node, ShardExport& from) {
  return await_call<Result<SnapshotChunk>>(node, [&](auto done) { from.read(1000, done); });
}

inline Result<std::vector<ReplayedRecord>> next_records(ModelNode& node, ShardExport& from,
                                                        LogIndex after) {
  return await_call<Result<std::vector<ReplayedRecord>>>(
      node, [&](auto done) { from.read_log(after, 300, done); });
}

/// Reads a complete snapshot, and calls `between` after each chunk.
inline std::vector<SharedBytes> read_snapshot(
    ModelNode& node, ShardExport& from,
    const std::function<void(const SnapshotChunk&)>& between = {}) {
  std::vector<SharedBytes> chunks;
  for (;;) {
    const auto chunk = next_chunk(node, from);
    EXPECT_TRUE(chunk.is_ok()) << chunk.status().to_string();
    if (!chunk) return {};
    chunks.push_back(chunk->bytes);
    if (between) between(*chunk);
    if (chunk->last) return chunks;
  }
}

inline std::vector<StagedFile> list_staged(ModelNode& node) {
  const auto listed = node.disk().copies().list_staged(kMovedShard);
  for (int i = 0; i < 10'000 && !listed->has_value(); ++i) Workload::poll(node);
  return listed->value();
}

/// Writes `chunks` in an import that is then abandoned.
inline void stage_chunks(ModelNode& node, const std::vector<SharedBytes>& chunks) {
  const auto to = node.disk().copies().import_shard(kMovedShard, 1, 1);
  for (const SharedBytes& chunk : chunks)
    (void)await_call<Status>(node, [&](auto done) { to->write(chunk, done); });
}

/// Installs a snapshot as the copy `id` with version `id`, and opens the shard.
inline Status install_snapshot(ModelNode& node, const std::vector<SharedBytes>& chunks,
                               std::uint64_t id) {
  const auto to = node.disk().copies().import_shard(kMovedShard, id, id);
  for (const SharedBytes& chunk : chunks) to->write(chunk, [](const Status&) {});
  SEGUE_RETURN_IF_ERROR(await_call<Status>(node, [&](auto done) { to->verify(done); }));
  // Open the shard in the callback, as a node does. Garbage collection may ask for a checkpoint in
  // the same poll, and that checkpoint needs the shard's index.
  return await_call<Status>(node, [&](auto done) {
    to->install([&node, done](const Result<RecoveredShard>& shard) {
      if (shard) node.open(*shard);
      done(shard.status());
    });
  });
}

/// Returns the messages of kMovedShard.
inline Model moved_messages(ModelNode& node) {
  Model stored = node.stored().value();
  std::erase_if(stored,
                [](const auto& queue) { return ModelNode::shard_of(queue.first) != kMovedShard; });
  return stored;
}

/// A snapshot of two queues, one of them partly settled, at log index 3.
struct SampleSnapshot {
  SampleSnapshot() {
    FaultyFileSystem files;
    ModelNode node(files);
    EXPECT_TRUE(node.run(1, "E 1 1 50") && node.run(3, "E 3 1 5") && node.checkpoint(kMovedShard));
    EXPECT_TRUE(node.run(1, "S 1 3 7"));
    chunks = read_snapshot(node, *node.disk().copies().export_shard(kMovedShard, 0));
    messages = moved_messages(node);
  }

  std::vector<SharedBytes> chunks;
  Model messages;
};

}  // namespace segue::storage
