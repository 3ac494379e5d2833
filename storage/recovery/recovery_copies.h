#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// A segment listed in the last checkpoint.
struct NamedSegment {
  CheckpointSegment segment;
  bool present = true;  // its data file exists
};

/// A "copy": a complete segment that garbage collection wrote to replace older segments, its
/// "sources". The last checkpoint does not list it.
struct FoundCopy {
  CheckpointSegment segment;
  Sequence replaced_first;
  Sequence replaced_last;
};

/// Recovery's decision on which of a queue's segments to keep.
struct SegmentChoice {
  std::vector<CheckpointSegment> segments;  // segments to keep, in sequence order
  std::vector<SegmentName> replaced;        // sources superseded by a copy
  std::vector<SegmentName> discarded;       // copies whose sources all still exist
  std::vector<CheckpointSegment> missing;   // listed, but neither on disk nor covered by a copy
};

/// Chooses between garbage collection copies and their sources after a crash.
///
/// Keeps the sources if they all exist, because a later checkpoint may have recorded settlements
/// only in their indexes. Otherwise keeps the copy, whose index is updated and synced before any
/// source is deleted. Copies of copies are resolved in the order they were created.
SegmentChoice choose_segments(std::vector<NamedSegment> named, std::vector<FoundCopy> copies);

/// Returns the copies in the directory listing `names` that are not in `named`. A copy is complete
/// before it gets its name, so an incomplete one is reported as CORRUPTION.
Result<std::vector<FoundCopy>> find_copies(SegmentContext& context, QueueId queue,
                                           const std::string& directory,
                                           const std::vector<std::string>& names,
                                           const std::vector<CheckpointSegment>& named);

/// Returns the paths of files that have the name of a copy's source but the header of a different
/// segment. Such a file would make recovery discard a copy that is still needed.
Result<std::vector<std::string>> find_hiding_files(SegmentContext& context, QueueId queue,
                                                   const std::string& directory,
                                                   const std::vector<NamedSegment>& named,
                                                   const std::vector<FoundCopy>& copies);

/// A segment's identity according to its file header.
struct HeaderName {
  QueueId queue;
  Sequence first;
};
/// Returns the identity in the file's header if the header is intact and does not match `queue` and
/// `name`. Otherwise returns nullopt.
Result<std::optional<HeaderName>> names_another_segment(FileSystem& files, const std::string& path,
                                                        QueueId queue, SegmentName name);

/// Returns the CORRUPTION error for a file reported by find_hiding_files().
Status hidden_copy_error(const std::string& path);

}  // namespace segue::storage
