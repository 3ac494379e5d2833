#pragma once

#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/check/segment_salvage.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A range of messages that are in an old segment but not in its compacted copy. Repair saves them
/// to a new segment.
struct Remainder {
  Sequence first;  // first sequence number to copy
  Sequence last;   // last sequence number to copy, inclusive
  SegmentName to;  // name of the new segment
};

/// Copies the unsettled records of `source` in the `wanted` range to a new, sealed and synced
/// segment. Leaves `source` unchanged. Requires at least one such record.
Result<SalvagedSegment> write_remainder(FileSystem& files, QueueId queue,
                                        const std::string& directory, const SalvagedSegment& source,
                                        const Remainder& wanted);

/// Saves a repaired segment. Rewrites the index if it changed. Adds the footer if the segment is
/// sealed but has none. Syncs what it writes.
Status write_salvaged(FileSystem& files, QueueId queue, const std::string& directory,
                      const SalvagedSegment& segment);

}  // namespace segue::storage
