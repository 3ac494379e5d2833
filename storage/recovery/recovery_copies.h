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

/// A "copy": a complete segment that compaction wrote to replace older segments, its "sources". The
/// last checkpoint does not list the copy.
struct FoundCopy {
  CheckpointSegment segment;
  Sequence replaced_first;
  Sequence replaced_last;
};

/// Recovery's decision on which of a queue's segments to keep.
struct SegmentChoice {
  std::vector<CheckpointSegment> segments;  // segments to keep, in sequence order
  std::vector<SegmentName> replaced;        // old segments superseded by a compacted segment
  std::vector<SegmentName> discarded;       // compacted segments whose inputs all still exist
  std::vector<CheckpointSegment> missing;   // in the checkpoint, but gone and not replaced
};

/// Decides after a crash whether to keep each segment that compaction wrote (a "copy") or the older
/// segments that it replaces (its "sources").
///
/// Keeps the sources if they all exist, because a later checkpoint may have recorded settlements
/// only in their indexes. Otherwise keeps the copy, whose index is updated and synced before any
/// source is deleted. Copies of copies are resolved in the order they were created.
SegmentChoice choose_segments(std::vector<NamedSegment> named, std::vector<FoundCopy> copies);

/// Returns the segments in the directory listing `names` that compaction wrote and that the
/// checkpoint's list `named` lacks. Compaction gives a file its final name only once the file is
/// complete, so an incomplete file is reported as CORRUPTION.
Result<std::vector<FoundCopy>> find_copies(SegmentContext& context, QueueId queue,
                                           const std::string& directory,
                                           const std::vector<std::string>& names,
                                           const std::vector<CheckpointSegment>& named);

/// Returns the paths of files that are named like a segment that compaction replaced, but whose
/// header belongs to a different segment. Recovery would conclude that the old segment still
/// exists, and wrongly delete its compacted replacement.
Result<std::vector<std::string>> find_hiding_files(SegmentContext& context, QueueId queue,
                                                   const std::string& directory,
                                                   const std::vector<NamedSegment>& named,
                                                   const std::vector<FoundCopy>& copies);

/// A segment's identity according to its file header.
struct HeaderName {
  QueueId queue;
  Sequence first;
};
/// Detects a misnamed segment file. If the header at `path` is intact but does not match `queue`
/// and `name`, returns the queue and first sequence from that header. Otherwise returns nullopt.
Result<std::optional<HeaderName>> names_another_segment(FileSystem& files, const std::string& path,
                                                        QueueId queue, SegmentName name);

/// Returns the CORRUPTION error for a file reported by find_hiding_files().
Status hidden_copy_error(const std::string& path);

}  // namespace segue::storage
