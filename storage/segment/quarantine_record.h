#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A damaged message as stored in the quarantine file. Each record has its own checksum, so it
/// stays readable if earlier records are damaged. See docs/reference/storage-format.md.
struct QuarantineRecord {
  static constexpr std::size_t kHeaderBytes = 72;

  ShardId shard;
  QueueId queue;
  std::string queue_name;
  Sequence sequence;
  std::string file;          // the segment file, relative to the data directory
  std::uint64_t offset = 0;  // position of the record in that file
  std::string bytes;         // the raw record, header and body; may be truncated

  bool operator==(const QuarantineRecord&) const = default;
  std::uint64_t record_bytes() const {
    return kHeaderBytes + queue_name.size() + file.size() + bytes.size();
  }
  void append_to(std::string& to) const;
};

/// A summary of a quarantine file.
struct QuarantineScan {
  std::uint64_t records = 0;
  std::uint64_t file_bytes = 0;
  /// Bytes outside any intact record, caused by an interrupted write or by damage.
  std::uint64_t lost_bytes = 0;
  std::uint64_t lost_at = 0;  // file offset of the first byte that is not in an intact record
};

/// Calls `found` for every intact record. Treats a missing file as empty. May return IO_ERROR.
Result<QuarantineScan> scan_quarantine(FileSystem& files, const std::string& path,
                                       const std::function<void(const QuarantineRecord&)>& found);

}  // namespace segue::storage
