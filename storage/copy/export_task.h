#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "storage/checkpoint/checkpoint_job.h"
#include "storage/copy/copy_context.h"
#include "storage/copy/snapshot_reader.h"
#include "storage/wal/wal_cursor.h"

namespace segue::storage {

/// Schedules the work of a ShardExport, where the calls are documented. Background jobs share its
/// ownership. Reactor thread only.
class ExportTask : public std::enable_shared_from_this<ExportTask> {
 public:
  using Records = Result<std::vector<ReplayedRecord>>;

  ExportTask(CopyContext& context, ShardId shard, std::uint64_t max_held_wal_bytes);

  void read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done);
  void read_log(LogIndex after, std::size_t max_bytes, std::function<void(Records)> done);
  /// Cancels the callback, and releases the WAL and the files.
  void close();

  /// Adds the shard to `shards` once if a round is waiting for a checkpoint.
  void take_wanted_checkpoint(std::vector<ShardId>& shards);
  /// Call directly after posting any checkpoint, so that no file is deleted in between.
  void on_checkpoint(const std::shared_ptr<CheckpointJob>& job, LogIndex applied);
  /// Releases the WAL if it has grown too large or the disk is full.
  void limit_held_wal();

 private:
  enum class Round { kFinished, kWantsCheckpoint, kAwaitsCheckpoint, kRunning };

  void read_chunk();
  void on_chunk(Result<SnapshotChunk> chunk);
  void on_records(LogIndex after, Records records);
  void hold_wal(LogIndex after);

  CopyContext& context_;
  const ShardId shard_;
  const std::uint64_t max_held_wal_bytes_;
  Round round_ = Round::kFinished;
  Status wal_held_;  // the reason why the WAL was released early
  bool closed_ = false;
  // The pending call.
  std::size_t max_bytes_ = 0;
  std::function<void(Result<SnapshotChunk>)> chunk_done_;
  std::function<void(Records)> records_done_;
  // Used by the background jobs, and by the reactor between them.
  SnapshotReader reader_;
  Status planned_;
  WalCursor cursor_;
};

}  // namespace segue::storage
