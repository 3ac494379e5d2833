#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/segment/segment_buffer.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_reader.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// Copies the unsettled messages of adjacent segments into one new segment, or splits one segment
/// into several. The source segments are not modified.
///
/// Outputs get their final names only once they are complete and durable, so recovery ignores an
/// interrupted copy. Every record is verified. A damaged record is quarantined and also copied
/// unchanged, so that a later read still reports the damage.
///
/// Background thread only.
class SegmentCopier {
 public:
  /// The references must outlive the copier.
  SegmentCopier(SegmentContext& context, SegmentFiles& files, SegmentReader& reader, CopyPlan plan);

  /// Copies about 1 MiB. Returns kDone when the copy has finished or failed.
  Step step();
  /// Returns the error if the copy failed. A failed copy deletes its partial output.
  const Status& status() const { return status_; }
  /// Returns the new segments' metadata in sequence order. Call once, after success.
  std::vector<std::unique_ptr<Segment>> take_segments() { return std::move(segments_); }
  /// Returns the number of bytes produced so far.
  std::uint64_t progress_bytes() const { return done_bytes_ + chunk_offset_ + chunk_.size(); }
  const CopyPlan& plan() const { return plan_; }
  /// Returns the source segments whose index was damaged and had to be rebuilt during the copy. A
  /// rebuilt index may list settled messages as unsettled.
  const std::vector<SegmentName>& rebuilt_indexes() const { return rebuilt_indexes_; }

 private:
  /// Starts a new output segment at sequence number `first`.
  Status begin(Sequence first);
  /// Copies the next batch of messages with a single read of the source's .data file. Sets `end_`
  /// when no messages remain.
  Status copy_some();
  Status copy_records(const CopySource& source, OpenSegment& from,
                      const std::vector<IndexEntry>& entries, std::size_t count);
  void add_record(const CopySource& source, const IndexEntry& entry, std::string_view bytes);
  Status write_chunk(bool last);
  /// Returns true if `bytes` more bytes of records fit in the current output segment.
  bool fits(std::uint64_t bytes) const;
  /// Writes the footer and index and syncs both files. The data file keeps its temporary name.
  Status finish_segment();
  Status write_header(Sequence replaced_last);
  /// Renames all outputs to their final names.
  Status finish();
  void remove_files();
  /// Returns the position of the first unsettled message at or after `from`, or the source's
  /// message count if there is none.
  static std::uint32_t next_valid(const CopySource& source, std::uint32_t from);
  std::string path(SegmentName name, const char* extension) const;

  SegmentContext& context_;
  SegmentFiles& files_;
  SegmentReader& reader_;
  const CopyPlan plan_;
  std::unique_ptr<File> data_;
  std::unique_ptr<Segment> segment_;                // the new segment being written
  std::vector<std::unique_ptr<Segment>> segments_;  // the new segments that are complete
  /// True if the new segments use the file format that can store message arrival times.
  bool timed_ = false;
  std::vector<IndexEntry> entries_;
  std::size_t source_ = 0;
  /// The position, within the current source segment, of the next message to copy.
  std::uint32_t ordinal_ = 0;
  bool full_ = false;  // true if the next message does not fit in the segment being written
  bool end_ = false;
  bool renamed_ = false;
  SegmentBuffer input_;
  SegmentBuffer chunk_;  // buffered bytes to write to the new .data file at `chunk_offset_`
  std::uint64_t chunk_offset_ = 0;
  std::uint64_t done_bytes_ = 0;           // total size of the completed new segments
  std::vector<QuarantineRecord> damaged_;  // damaged records found in input_
  std::vector<SegmentName> rebuilt_indexes_;
  Status status_;
};

}  // namespace segue::storage
