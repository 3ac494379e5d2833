#pragma once

#include <string>
#include <vector>

#include "storage/check/check_report.h"
#include "storage/check/damaged_messages.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/recovery/missing_messages.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// Files of a queue that the checkpoint does not list. The next startup deletes them.
struct UnlistedFiles {
  /// The note to print about these files if deleting them would lose no messages.
  CheckFinding note;
  QueueId queue;
  std::string directory;
  Sequence above;  // highest sequence number in the queue's checkpointed segments
};

/// Verifies the segments that recovery would load for the queue `listed`. Outputs:
/// - `missing`: segments that are in the checkpoint but not on disk.
/// - `unlisted`: files that are on disk but not in the checkpoint.
/// - `damaged`: corrupt messages that are not quarantined yet.
///
/// The caller compares `missing` and `unlisted` with the WAL to decide whether messages are lost.
void check_queue(SegmentContext& context, CheckReport& report, const std::string& queues_directory,
                 const CheckpointQueue& listed, std::vector<MissingSegment>& missing,
                 std::vector<UnlistedFiles>& unlisted, DamagedMessages& damaged);

}  // namespace segue::storage
