#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/check/log_content.h"
#include "storage/check/segment_salvage.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/repair/repair_context.h"

namespace segue::storage {

/// A queue reconstructed from its segment files.
struct SalvagedQueue {
  std::vector<CheckpointSegment> segments;
  Sequence last;               // last sequence number in `segments`; 0 if there are no segments
  std::uint64_t messages = 0;  // number of unsettled messages in `segments`
  RepairLoss loss;
};

/// Rebuilds a queue's segment list from the files in its directory, for a new checkpoint. Picks the
/// segments that recover the most messages when combined with the WAL. Moves the other files to the
/// repair's backup folder. Call run() only once.
class QueueSalvage {
 public:
  /// `in_log` summarizes this queue's WAL records, which the next startup will replay. Pass null if
  /// the queue has no such records.
  QueueSalvage(RepairContext& context, QueueId id, std::string directory,
               const LogContent::Queue* in_log)
      : context_(context), id_(id), directory_(std::move(directory)), in_log_(in_log) {}

  Result<SalvagedQueue> run();

 private:
  using Segments = std::vector<SalvagedSegment>;

  Result<Segments> read_segments();
  /// Returns CORRUPTION if two of the sorted `segments` contain the same sequence range.
  Status check_no_overlap(const Segments& segments) const;
  Status resolve_copies(Segments& segments);
  Status replace_sources(const std::vector<const SalvagedSegment*>& sources, SalvagedSegment& copy,
                         Segments& chosen);
  Status keep_remainder(const SalvagedSegment& source, Sequence first, Sequence last,
                        std::uint32_t generation, Segments& remainders);
  Status truncate_to_wal(Segments& segments);
  Status truncate_from(Segments& segments, std::size_t first, Sequence from);
  Status write(const SalvagedSegment& segment);
  Status move_aside(SegmentName name);
  /// Moves unused files to the repair's backup folder. The next startup would otherwise delete
  /// them.
  Status move_unused_aside();
  std::string data_path(SegmentName name) const;
  std::string index_path(SegmentName name) const;
  std::string queue_name() const;

  RepairContext& context_;
  const QueueId id_;
  const std::string directory_;
  const LogContent::Queue* const in_log_;
  SalvagedQueue found_;
};

}  // namespace segue::storage
