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
  CheckFinding note;  // the finding to report if deleting the files loses no messages
  QueueId queue;
  std::string directory;
  Sequence above;  // highest sequence covered by the checkpoint
};

/// Verifies every segment of a checkpointed queue that recovery would use.
///
/// Appends to `missing` the segments that the checkpoint lists but the disk lacks, and to
/// `unlisted` the files that the checkpoint does not list. The caller compares both with the WAL to
/// decide whether messages are lost. Adds corrupt messages to `damaged`, unless they are already in
/// the quarantine file.
void check_queue(SegmentContext& context, CheckReport& report, const std::string& queues_directory,
                 const CheckpointQueue& listed, std::vector<MissingSegment>& missing,
                 std::vector<UnlistedFiles>& unlisted, DamagedMessages& damaged);

}  // namespace segue::storage
