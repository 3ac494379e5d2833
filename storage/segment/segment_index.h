#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

/// Returns whether the index's entries carry arrival times, or CORRUPTION if its header is damaged.
Result<bool> index_is_timed(File& index);

/// Reads entries [first, first + count) of a segment's index. Returns CORRUPTION, naming the file
/// and offset, if an entry is missing or fails its checksum.
Result<std::vector<IndexEntry>> read_index(File& index, Sequence segment, std::uint32_t first,
                                           std::uint32_t count);

/// Verifies that the index belongs to `queue` and `segment` and that its first `count` entries are
/// in order. Passes the entries to `visit` in batches.
Status scan_index(File& index, QueueId queue, Sequence segment, std::uint32_t count,
                  std::uint64_t records_end,
                  const std::function<void(std::span<const IndexEntry>)>& visit);

/// The flags to write to index entries [first, end). A set flag means that the message is valid
/// (not yet settled).
struct IndexFlags {
  std::uint32_t first = 0;  // a multiple of 64
  std::uint32_t end = 0;
  std::vector<std::uint64_t> valid;  // bit i is set if message `first + i` is unsettled
};

/// Records in the index which messages are settled, rewriting only the range of entries that
/// changed. Fails like read_index().
Status write_index_flags(File& index, Sequence segment, const IndexFlags& flags);

/// An index rebuilt from the data file.
struct RebuiltIndex {
  std::vector<IndexEntry> entries;
  std::uint32_t damaged_records = 0;  // regions of the data file that could not be decoded
  /// Positions of the entries for which the old index no longer shows whether the message was
  /// settled. They are marked unsettled.
  std::vector<std::uint32_t> uncertain;

  std::uint32_t valid() const;
  /// Infers whether the messages in `uncertain` were settled, from the checkpoint's count of
  /// unsettled messages. Returns false if only some of them were, since the count cannot show
  /// which.
  bool decide(std::uint32_t valid_at_checkpoint);
};

/// Rebuilds an index in memory by scanning `data` up to `records_end`. Takes each message's settled
/// state, and the entries of damaged records, from the old `index`, which may be null. An entry
/// that fails its checksum is compared with its settled and unsettled encodings, so a single
/// flipped bit cannot bring a settled message back.
Result<RebuiltIndex> rebuild_index(File& data, File* index, QueueId queue, Sequence segment,
                                   std::uint64_t records_end);

/// Returns true if any entry has an arrival time, which requires the larger index entry format.
bool any_timed(const std::vector<IndexEntry>& entries);

/// Writes the header and the entries. Does not truncate the file.
Status write_index(File& index, QueueId queue, Sequence segment,
                   const std::vector<IndexEntry>& entries);

}  // namespace segue::storage
