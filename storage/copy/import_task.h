#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "storage/copy/copy_changes.h"
#include "storage/copy/snapshot_writer.h"

namespace segue::storage {

/// Schedules the work of a ShardImport, where the calls are documented. Background jobs share its
/// ownership. Reactor thread only.
class ImportTask : public std::enable_shared_from_this<ImportTask> {
 public:
  ImportTask(CopyContext& context, CopyChanges& changes, ShardId shard, ShardCopy copy);

  /// Prepares the shard's directory. Must be the first call.
  void start();
  void write(SharedBytes chunk, std::function<void(Status)> done);
  void install(std::function<void(Result<RecoveredShard>)> done);
  /// Cancels the callbacks, and deletes the files unless they were installed.
  void close();

 private:
  /// Posts `job`, or keeps it until the directory is prepared.
  void post(BackgroundJob job);
  void load_next();
  void on_loaded(const Result<bool>& finished);
  void on_installed(const Status& status);

  CopyContext& context_;
  CopyChanges& changes_;
  const ShardId shard_;
  const ShardCopy copy_;
  std::optional<Status> prepared_;  // set once, before any job runs
  std::vector<BackgroundJob> waiting_;
  std::function<void(Result<RecoveredShard>)> install_done_;
  bool installed_ = false;
  bool closed_ = false;
  // Used by the background jobs.
  SnapshotWriter writer_;
  SnapshotLoader loader_;
};

}  // namespace segue::storage
