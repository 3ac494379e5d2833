#pragma once

#include "common/base/status.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_files.h"

namespace segue::storage {

/// Returns CORRUPTION if `data` is an intact file that belongs to another queue or segment. Without
/// this check, all its messages would be quarantined as damaged. Returns OK for a damaged or
/// unreadable header; any damage to the messages is detected when they are read.
Status check_segment_identity(const QueueFiles& queue, const CheckpointSegment& named, File& data);

}  // namespace segue::storage
