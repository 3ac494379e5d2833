#pragma once

#include <functional>
#include <memory>

#include "storage/copy/copy_changes.h"
#include "storage/copy/snapshot_writer.h"

namespace segue::storage {

/// Schedules the work of a ShardImport, where the calls are documented. Background jobs share its
/// ownership. Reactor thread only.
class ImportTask : public std::enable_shared_from_this<ImportTask> {
 public:
  ImportTask(CopyContext& context, CopyChanges& changes, ShardId shard, ShardCopy copy);

  void write(SharedBytes chunk, std::function<void(Status)> done);
  void verify(std::function<void(Status)> done);
  void install(std::function<void(Result<RecoveredShard>)> done);
  /// Cancels the callbacks, and undoes an unfinished install. Deletes the files after an error.
  void close();

 private:
  void on_prepared(const Status& status);
  void on_installed(const Status& status);

  CopyContext& context_;
  CopyChanges& changes_;
  const ShardId shard_;
  const ShardCopy copy_;
  std::function<void(Result<RecoveredShard>)> install_done_;
  bool verified_ = false;
  bool installing_ = false;  // the shard has a tombstone, which this task may be replacing
  bool failed_ = false;
  bool closed_ = false;
  // Used by the background jobs.
  SnapshotWriter writer_;
  SnapshotLoader loader_;
};

}  // namespace segue::storage
