#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "storage/catalog/catalog_queues.h"
#include "storage/check/log_content.h"
#include "storage/check/segment_salvage.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/repair/queue_salvage.h"
#include "storage/repair/repair_context.h"

namespace segue::storage {

/// A queue found in the segment files while rebuilding a checkpoint.
struct RepairedQueue {
  QueueId id;
  Sequence last;  // highest sequence number in the queue's segment files
};

/// Repairs the checkpoint and segment files of one shard.
class ShardRepair {
 public:
  /// A callback that produces Checkpoint::state for a rebuilt checkpoint. `before` is the old
  /// checkpoint's state, or null if that checkpoint is lost. `queues` lists the queues found on
  /// disk.
  using MakeState = std::function<std::string(const std::string* before,
                                              const std::vector<RepairedQueue>& queues)>;

  /// `log` summarizes the WAL records that will be replayed. `catalog` is null if catalog.db is
  /// unreadable. Both must outlive this object.
  ShardRepair(RepairContext& context, ShardId shard, std::string directory, const LogContent& log,
              const CatalogQueues* catalog)
      : context_(context),
        shard_(shard),
        directory_(std::move(directory)),
        log_(log),
        catalog_(catalog) {}

  /// Explains why the checkpoint must be rebuilt.
  struct Reason {
    std::string what;
    RangeSet missing;                    // indexes of lost WAL records after the checkpoint
    bool end_unknown = false;            // more records may be missing at the log's end
    const Checkpoint* before = nullptr;  // the old checkpoint, if it is readable
  };
  /// Rebuilds the checkpoint from the segment files. Startup will replay the WAL records after
  /// `applied` on top of it.
  Status rebuild_checkpoint(LogIndex applied, const Reason& reason, const MakeState& state);
  /// Repairs corrupt index files and corrupt compacted segments. `checkpoint` must be intact, and
  /// the WAL must have every record after it.
  Status repair_segments(Checkpoint checkpoint);
  /// Counts the messages in segment files that are unknown to both the WAL and `checkpoint`.
  /// Startup would delete these messages. `checkpoint` may be null.
  Result<std::uint64_t> count_unlogged(const Checkpoint* checkpoint);

 private:
  Result<std::vector<std::string>> queue_directories();
  Status move_unknown_files_aside();
  RepairLoss losses_of(const Reason& reason, LogIndex applied,
                       const std::vector<CheckpointQueue>& found) const;
  /// Counts the messages lost with `segment`, which is in the old checkpoint but missing from disk.
  RepairLoss loss_of_segment(const Reason& reason, QueueId queue,
                             const CheckpointSegment& segment) const;
  std::string loss_text(const Reason& reason, const RepairLoss& loss) const;
  /// Finds messages that may be lost: their sequence numbers appear in neither the segments nor the
  /// WAL. Returns how many there are, and a description for the repair report.
  std::pair<std::uint64_t, std::string> find_unaccounted(
      const std::vector<RepairedQueue>& found) const;

  Status repair_queue(CheckpointQueue& queue, bool& changed);
  Status repair_copies(CheckpointQueue& queue, const std::string& directory, bool& changed);
  bool lacks_source(const CheckpointQueue& queue, const std::string& directory, SegmentName copy);
  Status replace_by_copy(CheckpointQueue& queue, const std::string& directory, SegmentName copy);
  Status repair_index(const CheckpointQueue& queue, const std::string& directory,
                      CheckpointSegment& listed, bool& changed);
  Status write(QueueId id, const std::string& directory, const SalvagedSegment& segment);
  Status move_segment_aside(const std::string& directory, SegmentName name);

  RepairContext& context_;
  const ShardId shard_;
  const std::string directory_;
  const LogContent& log_;
  const CatalogQueues* const catalog_;
};

}  // namespace segue::storage
