#pragma once

#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/check/segment_salvage.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The sequence range of a segment that is still needed after compaction has moved the segment's
/// other messages to a new file.
struct Remainder {
  Sequence first;  // the range is inclusive
  Sequence last;
  SegmentName to;  // name of the new segment
};

/// Copies the unsettled records of `source` in the `wanted` range to a new, sealed and synced
/// segment. Leaves `source` unchanged. Requires at least one such record.
Result<SalvagedSegment> write_remainder(FileSystem& files, QueueId queue,
                                        const std::string& directory, const SalvagedSegment& source,
                                        const Remainder& wanted);

/// Writes and syncs the segment's index if it changed, and the footer if a sealed segment lacks it.
Status write_salvaged(FileSystem& files, QueueId queue, const std::string& directory,
                      const SalvagedSegment& segment);

}  // namespace segue::storage
