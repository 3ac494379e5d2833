#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "storage/segment/segment_buffer.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// Records how much of a SegmentWrite is done, so that the next write_some() call can resume there.
struct WriteProgress {
  std::size_t run = 0;
  std::uint32_t message = 0;   // position within SegmentWrite::runs[run]
  std::uint32_t messages = 0;  // total messages written
  std::uint64_t bytes = 0;     // total record bytes written
};

/// Writes message records, index entries and footers. Background thread only.
///
/// Data is written in 4096-byte blocks. A partial last block is padded with zeros and rewritten by
/// the next append. The writer never syncs.
class SegmentWriter {
 public:
  explicit SegmentWriter(SegmentFiles& files) : files_(files) {}

  /// Writes about `bytes` of `write` and advances `progress`. The write is complete when
  /// progress.messages equals write.messages.
  Status write_some(QueueFiles& queue, const SegmentWrite& write, std::uint64_t bytes,
                    WriteProgress& progress);
  /// Writes the footer and truncates the file after it. Idempotent.
  Status seal(QueueFiles& queue, SegmentName segment, const SegmentFooter& footer);

 private:
  /// Prepares the write buffer `chunk_` for an append at `offset`. Writes cover entire blocks, so
  /// the buffer starts with the block's existing bytes before `offset`.
  Status begin_chunk(OpenSegment& files, std::uint64_t offset);
  /// Pads the write buffer to a block boundary and writes it to the data file.
  Status end_chunk(OpenSegment& files);
  /// Encodes the record and index entry of one message. `skip` is its zero-based position in `run`.
  void add_message(QueueId queue, const SegmentWrite& write, const MessageRun& run,
                   std::uint32_t skip);

  SegmentFiles& files_;
  SegmentBuffer chunk_;
  std::uint64_t chunk_offset_ = 0;  // file offset of chunk_; a multiple of kBlock
  std::string entries_;
};

}  // namespace segue::storage
