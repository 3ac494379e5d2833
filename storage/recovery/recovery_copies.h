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
  bool present = true;  // true if the segment's data file exists on disk
};

/// A compaction output that recovery found on disk, but that the last checkpoint does not list. The
/// output segment is called a "copy". The older segments that it replaces are its "sources".
struct FoundCopy {
  CheckpointSegment segment;
  Sequence replaced_first;
  Sequence replaced_last;
};

/// Recovery's decision on which of a queue's segments to keep.
struct SegmentChoice {
  std::vector<CheckpointSegment> segments;  // segments to keep, in sequence order
  std::vector<SegmentName> replaced;        // old segments superseded by a compacted segment
  /// Compaction outputs to delete, because the segments they would replace all still exist.
  std::vector<SegmentName> discarded;
  /// Segments that held unsettled messages at the last checkpoint, but whose data files are gone.
  std::vector<CheckpointSegment> missing;
};

/// Resolves compactions that a crash interrupted. Keeps either the segment that a compaction wrote
/// (the "copy") or the older segments that it read (the "sources").
///
/// If all sources still exist, they are kept. Their indexes may hold settlements that the copy
/// lacks. Otherwise the copy is kept. That is safe because compaction updates and syncs the copy's
/// index before deleting any source. Repeated compactions are resolved oldest first.
SegmentChoice choose_segments(std::vector<NamedSegment> named, std::vector<FoundCopy> copies);

/// Finds the compaction outputs that the checkpoint does not list. `names` lists the files in
/// `directory`. `named` lists the checkpoint's segments.
///
/// Returns CORRUPTION if an output is incomplete. A crash cannot cause that, because compaction
/// writes under a temporary name until the file is complete.
Result<std::vector<FoundCopy>> find_copies(SegmentContext& context, QueueId queue,
                                           const std::string& directory,
                                           const std::vector<std::string>& names,
                                           const std::vector<CheckpointSegment>& named);

/// Returns the paths of misnamed segment files that would make recovery lose messages.
///
/// Recovery deletes a compaction's output if all its input files still exist. An unrelated segment
/// file with an input's name would make a deleted input appear to exist.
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
