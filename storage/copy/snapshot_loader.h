#pragma once

#include <cstddef>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/step.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/recovery/recovery_segments.h"
#include "storage/store/segment_store.h"

namespace segue::storage {

/// A shard whose segment files are durable, and which is ready to be installed.
struct StagedShard {
  struct Queue {
    std::shared_ptr<QueueFiles> files;  // in the staging directory
    SegmentTable table;
  };
  Checkpoint checkpoint;  // `applied` is a log index, not a stored index
  std::vector<Queue> queues;
};

/// Checks a received snapshot against its checkpoint, reads its indexes and syncs its directories.
/// Background thread only. Does not use the store, apart from passing it to SegmentRecovery.
class SnapshotLoader {
 public:
  SnapshotLoader(SegmentContext& context, SegmentStore& store, ShardId shard);

  /// Handles about one segment of the snapshot that covers `applied`. Returns kDone when finished.
  Result<Step> step(LogIndex applied);
  const std::shared_ptr<StagedShard>& result() const { return staged_; }

 private:
  Status begin(LogIndex applied);
  /// Removes what earlier rounds and attempts have left in `directory`, and syncs it.
  Status keep_only(const std::string& directory, const std::set<std::string>& listed);
  Status load_segment(const CheckpointSegment& listed, bool newest);

  FileSystem& files_;
  SegmentRecovery recovery_;
  const ShardId shard_;
  const std::string directory_;
  std::shared_ptr<StagedShard> staged_;
  std::size_t queue_ = 0;
  std::size_t segment_ = 0;
};

}  // namespace segue::storage
