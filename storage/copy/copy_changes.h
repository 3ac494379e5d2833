#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <set>

#include "storage/copy/copy_context.h"
#include "storage/copy/snapshot_loader.h"

namespace segue::storage {

/// Installs, relabels and drops shard copies, one change at a time and in call order. Reactor
/// thread only.
class CopyChanges {
 public:
  using Done = std::function<void(Status)>;

  explicit CopyChanges(CopyContext& context) : context_(context) {}

  /// See ShardCopies.
  void set_copy(ShardId shard, ShardCopy copy, Done done);
  void drop(ShardId shard, std::uint64_t version, Done done);
  void recycle(ShardId shard, std::uint64_t version, Done done);
  void set_aside(ShardId shard, Done done);
  void discard_staged(ShardId shard);
  /// Records that the shard may get staged files.
  void note_staged(ShardId shard) { unstaged_.erase(shard); }
  /// Calls `then` once the earlier changes have ended.
  void after_changes(std::function<void()> then);
  /// Like drop(), but fails with PRECONDITION_FAILED if that would delete a copy.
  void prepare_import(ShardId shard, std::uint64_t version, Done done);
  /// Replaces a tombstone with the staged shard, whose queues move into the store.
  void install(std::shared_ptr<StagedShard> staged, ShardCopy copy, Done done);
  /// Postpones further changes while `paused` is true, so that a backup's WAL matches its files.
  /// A running change has already posted its write, which therefore precedes the backup's jobs.
  void set_paused(bool paused);

 private:
  struct Change {
    std::function<void()> start;  // leads to one call of finish()
    Done done;
  };

  void enqueue(std::function<void()> start, Done done);
  void start_next();
  void finish(const Status& status);
  void start_drop(ShardId shard, std::uint64_t version, bool recycles = false);
  void start_install(const std::shared_ptr<StagedShard>& staged, ShardCopy copy);
  /// Makes `file` durable, after the checkpoint of `staged` unless that is null. Calls `then` on
  /// success, and otherwise finishes the change.
  void commit(const CopyFile& file, const std::shared_ptr<StagedShard>& staged,
              std::function<void()> then);
  void delete_files(ShardId shard, bool recycles);

  CopyContext& context_;
  std::deque<Change> changes_;
  std::set<ShardId> unstaged_;  // the shards that are known to have no staged files
  bool running_ = false;        // the first change has started
  bool paused_ = false;
};

}  // namespace segue::storage
