#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_snapshot.h"
#include "storage/store/segment_store.h"

namespace segue::storage {

/// Makes a shard snapshot durable. Marks settled messages in the index files, writes the footers of
/// full segments, syncs the segments, and finally writes the checkpoint file. Runs on the
/// background thread, one queue per step, so that reads can run between steps.
class CheckpointJob {
 public:
  /// `context` and `worker` must outlive the job.
  CheckpointJob(SegmentContext& context, SegmentWorker& worker, ShardSnapshot snapshot,
                LogIndex applied, std::string state);

  /// Runs the next step. Returns kDone when the job has finished or failed.
  Step step();
  /// Returns the result. On NO_SPACE or IO_ERROR the previous checkpoint remains. The job also
  /// fails if the snapshot includes messages that SegmentStore::store() failed to write.
  const Status& status() const { return status_; }
  const ShardSnapshot& snapshot() const { return snapshot_; }
  /// Damaged indexes that the job rebuilt. Pass each to SegmentStore::on_index_rebuilt().
  using RebuiltIndexes = std::vector<std::pair<std::shared_ptr<QueueFiles>, SegmentName>>;
  const RebuiltIndexes& rebuilt_indexes() const { return rebuilt_indexes_; }

 private:
  Status save_queue(const QueueSnapshot& queue);
  Status save_segment(const QueueSnapshot& queue, const SegmentSnapshot& segment);
  Status save_flags(const QueueSnapshot& queue, const SegmentSnapshot& segment);
  Status write_file();

  SegmentContext& context_;
  SegmentWorker& worker_;
  ShardSnapshot snapshot_;
  LogIndex applied_;
  std::string state_;
  std::size_t next_ = 0;
  RebuiltIndexes rebuilt_indexes_;
  bool sync_file_system_ = false;  // sync the file system once instead of syncing each segment
  Status status_;
};

}  // namespace segue::storage
