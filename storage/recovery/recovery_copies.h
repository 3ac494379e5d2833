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
  std::vector<SegmentName> discarded;       // compacted segments dropped in favor of their sources
  std::vector<CheckpointSegment> missing;   // lost segments that the checkpoint lists
};

/// Resolves compactions that a crash interrupted. Keeps either the segment that a compaction wrote
/// (the "copy") or the older segments that it read (the "sources").
///
/// If all sources still exist, they are kept. Their indexes may hold settlements that the copy
/// lacks. Otherwise the copy is kept. That is safe because compaction updates and syncs the copy's
/// index before deleting any source. Repeated compactions are resolved oldest first.
SegmentChoice choose_segments(std::vector<NamedSegment> named, std::vector<FoundCopy> copies);

/// Finds the compacted segments that the checkpoint does not list. `names` are the files in
/// `directory`, and `named` are the checkpoint's segments. Returns CORRUPTION for an incomplete
/// file, because compaction gives only complete files their final name.
Result<std::vector<FoundCopy>> find_copies(SegmentContext& context, QueueId queue,
                                           const std::string& directory,
                                           const std::vector<std::string>& names,
                                           const std::vector<CheckpointSegment>& named);

/// Returns the paths of misnamed files that would make recovery delete a compacted segment. Such a
/// file has the name of one of that segment's sources, but holds a different segment. Recovery
/// would wrongly conclude that the source still exists.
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
