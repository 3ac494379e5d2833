#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "storage/checkpoint/checkpoint_job.h"
#include "storage/copy/file_held_log.h"
#include "storage/copy/snapshot_reader.h"

namespace segue::storage {

/// Schedules the work of a ShardExport, where the calls are documented. Background jobs share its
/// ownership. Reactor thread only.
class ExportTask : public std::enable_shared_from_this<ExportTask> {
 public:
  using Records = Result<std::vector<ReplayedRecord>>;

  ExportTask(CopyContext& context, FileHeldLog& held, ShardId shard,
             std::uint64_t max_held_wal_bytes);

  void continue_from(const std::vector<StagedFile>& files) { reader_.continue_from(files); }
  void read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done);
  void read_log(LogIndex after, std::size_t max_bytes, std::function<void(Records)> done);
  /// Cancels the callback, and releases the WAL and the files.
  void close();

  /// Adds the shard to `shards` once if a round is waiting for a checkpoint.
  void take_wanted_checkpoint(std::vector<ShardId>& shards);
  /// Call directly after posting any checkpoint, so that no file is deleted in between.
  void on_checkpoint(const std::shared_ptr<CheckpointJob>& job, LogIndex applied);

 private:
  enum class Round { kFinished, kWantsCheckpoint, kAwaitsCheckpoint, kRunning };

  void read_chunk();
  void on_chunk(Result<SnapshotChunk> chunk);

  CopyContext& context_;
  FileHeldLog& held_;
  const ShardId shard_;
  const std::uint64_t max_held_wal_bytes_;
  Round round_ = Round::kFinished;
  std::unique_ptr<HeldLogReader> log_reader_;
  bool closed_ = false;
  // The pending call.
  std::size_t max_bytes_ = 0;
  std::function<void(Result<SnapshotChunk>)> chunk_done_;
  // Used by the background jobs, and by the reactor between them.
  SnapshotReader reader_;
  Status planned_;
};

}  // namespace segue::storage
