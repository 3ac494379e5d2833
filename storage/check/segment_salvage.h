#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/check/log_content.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_format.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

/// A segment reconstructed from its files alone, without a checkpoint.
struct SalvagedSegment {
  CheckpointSegment metadata;  // the segment's entry for a new checkpoint
  std::vector<IndexEntry> entries;
  /// The first and last sequence numbers of the segments that were compacted into this one. Set
  /// only if compaction wrote this segment.
  Sequence replaced_first;
  Sequence replaced_last;
  std::uint64_t file_bytes = 0;  // size of the .data file
  bool has_footer = false;
  bool write_index = false;   // true if the index file must be rewritten from `entries`
  std::uint32_t damaged = 0;  // number of unreadable regions in the .data file
  /// The number of messages whose index entry is lost. They are assumed to be unsettled.
  std::uint32_t uncertain = 0;

  std::string data_path(const std::string& directory) const {
    return directory + "/" + segment_file_name(metadata.name(), ".data");
  }
  std::uint32_t valid() const;
  Sequence sequence(std::size_t ordinal) const {
    return metadata.first.next(entries[ordinal].sequence_offset);
  }
  /// Marks as settled every message that is settled in `other`.
  void merge_settlements(const SalvagedSegment& other);
  /// Drops the messages from sequence `from` onward and returns their count. A sealed segment (one
  /// closed with a footer) may only be dropped entirely.
  std::uint32_t truncate_from(Sequence from);
};

/// Reads a segment, skipping corrupt records. Returns nullopt if it contains no message. Set
/// `complete` if the file is known to be fully written. Its last bytes are then treated as the
/// footer, even if they are corrupt.
Result<std::optional<SalvagedSegment>> salvage_segment(FileSystem& files, QueueId queue,
                                                       const std::string& directory,
                                                       SegmentName name, bool complete);

/// Reads every message and returns, for each entry of `segment`, whether the message is intact.
Result<std::vector<bool>> find_intact(FileSystem& files, QueueId queue,
                                      const std::string& directory, const SalvagedSegment& segment);

/// Counts the messages that recovery would lose because neither the checkpoint nor the WAL lists
/// them. Scans the segment files in `directory` for intact, unsettled messages with a sequence
/// number greater than `above`.
Result<std::uint64_t> count_unlogged(FileSystem& files, QueueId id, const std::string& directory,
                                     Sequence above, const LogContent::Queue* in_log);

}  // namespace segue::storage
