#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "storage/check/check_report.h"
#include "storage/check/damaged_messages.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_index.h"
#include "storage/segment/segment_scanner.h"

namespace segue::storage {

/// Buffered reader for the entries of a possibly corrupt index file. Not thread-safe.
class IndexCursor {
 public:
  /// `timed` specifies whether the entries include arrival times.
  IndexCursor(File* index, Sequence segment, std::uint32_t count, bool timed)
      : index_(index), segment_(segment), count_(count), timed_(timed) {}

  /// Returns an entry's bytes, valid until the next call, or null if the entry cannot be read.
  const char* raw(std::uint32_t ordinal);
  /// Returns the decoded entry, or nothing if it is missing or fails its checksum.
  std::optional<IndexEntry> entry(std::uint32_t ordinal);

 private:
  File* index_;  // null if the index file is missing
  const Sequence segment_;
  const std::uint32_t count_;
  const bool timed_;
  std::string window_;
  std::uint32_t window_first_ = 0;
};

/// Checks one segment for corruption. Verifies the checksums in its data file and index file. Also
/// verifies that both files agree with each other and with the checkpoint.
///
/// Uses about 2 MiB of buffers, or more for a larger message. Call run() only once.
class SegmentCheck {
 public:
  struct Queue {
    QueueId id;
    std::string name;
    std::string directory;
  };
  SegmentCheck(FileSystem& files, CheckReport& report, const Queue& queue,
               const CheckpointSegment& listed, DamagedMessages& damaged);

  void run();

 private:
  Status open();
  void check_sizes();
  void check_data_header();
  void check_footer();
  void check_index_header();
  void check_records();
  /// Checks the record at `offset_` and advances to the next. Returns false if it cannot be read.
  bool check_record();
  bool skip_corrupt_record();
  void check_entry(const IndexEntry& expected);
  void check_flags();
  bool is_torn_write(const IndexEntry& expected, const char* raw) const;
  /// Reports a corrupt message as a problem, or as a harmless note if the node has already moved
  /// the message to its quarantine file.
  void report_damaged(CheckFinding finding, bool settled);
  void report_truncation();
  CheckFinding in_data(std::uint64_t offset, std::string what) const;
  CheckFinding in_index(std::uint64_t offset, std::string what) const;

  FileSystem& files_;
  CheckReport& report_;
  const Queue& queue_;
  const CheckpointSegment& listed_;
  DamagedMessages& damaged_;
  const std::string data_path_;
  const std::string index_path_;
  const std::uint64_t records_end_;
  std::unique_ptr<File> data_;
  std::unique_ptr<File> index_;  // null if the index file is missing
  std::uint64_t data_bytes_ = 0;
  std::uint64_t index_bytes_ = 0;
  std::unique_ptr<SegmentScanner> scanner_;
  std::unique_ptr<IndexCursor> entries_;
  bool index_timed_ = false;

  std::uint64_t offset_ = SegmentHeader::kSize;
  std::uint32_t ordinal_ = 0;
  std::uint64_t min_sequence_;  // the next record's sequence number must be at least this
  std::uint64_t body_bytes_ = 0;
  std::uint64_t intact_messages_ = 0;
  std::uint64_t unsettled_ = 0;  // number of messages that the index lists as unsettled
  bool intact_ = true;           // false once a corrupt record header has been found
};

}  // namespace segue::storage
