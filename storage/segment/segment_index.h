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

/// A bitmap of a segment's unsettled messages. Covers the index entries [first, end).
struct IndexFlags {
  std::uint32_t first = 0;  // position of the first entry covered; must be a multiple of 64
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
  /// Positions in `entries` of the messages whose settled flag was lost. They are assumed to be
  /// unsettled.
  std::vector<std::uint32_t> uncertain;

  std::uint32_t valid() const;
  /// Decides whether the messages in `uncertain` were settled. `valid_at_checkpoint` is the
  /// segment's number of unsettled messages at the last checkpoint. If that count shows that all of
  /// them were settled, marks them as settled. Returns false if only some were, because a count
  /// cannot tell which.
  bool decide(std::uint32_t valid_at_checkpoint);
};

/// Rebuilds a segment's index in memory by scanning `data` up to the offset `records_end`. The old
/// `index`, if not null, tells which messages are settled. It also supplies the entries for records
/// that are damaged in `data`.
///
/// One flipped bit in the old index cannot cause a settled message to be redelivered. For a corrupt
/// entry, the rebuild computes a settled and an unsettled version and checks which one the entry
/// resembles.
Result<RebuiltIndex> rebuild_index(File& data, File* index, QueueId queue, Sequence segment,
                                   std::uint64_t records_end);

/// Returns true if any entry has an arrival time, which requires the larger index entry format.
bool any_timed(const std::vector<IndexEntry>& entries);

/// Writes the header and the entries. Does not truncate the file.
Status write_index(File& index, QueueId queue, Sequence segment,
                   const std::vector<IndexEntry>& entries);

}  // namespace segue::storage
