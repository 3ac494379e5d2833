#pragma once

#include "common/base/status.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_files.h"

namespace segue::storage {

/// Detects a segment file that was moved or swapped, so that its messages are not mistaken for
/// corrupt ones. Returns CORRUPTION if `data` belongs to another queue or segment. Returns OK if
/// the header is too damaged to tell.
Status check_segment_identity(const QueueFiles& queue, const CheckpointSegment& named, File& data);

}  // namespace segue::storage
