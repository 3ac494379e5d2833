#pragma once

#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/check/segment_salvage.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The part of an old segment that compaction did not copy. Repair moves it to a new segment.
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

/// Saves a repaired segment. Rewrites the index if it changed. Adds the footer if the segment is
/// sealed but has none. Syncs what it writes.
Status write_salvaged(FileSystem& files, QueueId queue, const std::string& directory,
                      const SalvagedSegment& segment);

}  // namespace segue::storage
