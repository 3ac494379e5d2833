#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "storage/api/log_record.h"
#include "storage/io/aligned_buffer.h"
#include "storage/io/bad_blocks.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

/// The records of one group commit, with verified checksums. Their payloads point into the
/// WalReader's buffer.
struct WalGroupView {
  struct Record {
    WalRecordHeader header;
    std::string_view payload;

    /// Returns a record that owns its bytes.
    ReplayedRecord copy() const;
  };
  WalGroupHeader header;
  std::vector<Record> records;
  std::uint64_t next_offset = 0;  // file offset of the next group commit
};

/// Selects whether WAL reads use the page cache.
enum class WalReading {
  /// Bypasses the page cache with O_DIRECT, if the file system supports it.
  kPastCache,
  /// Reads through the page cache. Requires that WalPrefetch has evicted any stale pages.
  kCached,
  /// Rereads an already verified WAL through the page cache. Skips the check for a torn write.
  kAgain,
};

/// Reads a WAL file, one group commit at a time. Not thread-safe.
class WalReader {
 public:
  /// Opens a file and checks its header. Returns CORRUPTION if the header is damaged or does not
  /// match `number`. Returns INVALID_CONFIG for another node's file or an unsupported version.
  ///
  /// The reader reports every bad sector as CORRUPTION. Otherwise, a bad sector at the end of the
  /// log could be mistaken for a write that a crash interrupted.
  static Result<std::unique_ptr<WalReader>> open(FileSystem& files, const std::string& path,
                                                 std::uint64_t number, std::uint64_t node_hash,
                                                 WalReading reading = WalReading::kPastCache);
  /// Like open(), but tolerates truncation and bad sectors. See missing_bytes() and
  /// has_bad_blocks().
  static Result<std::unique_ptr<WalReader>> open_damaged(FileSystem& files, const std::string& path,
                                                         std::uint64_t number,
                                                         std::uint64_t node_hash);

  /// Returns the records of the group commit at `offset`, or nullopt if it is missing or damaged.
  /// The view is valid until the next call.
  Result<std::optional<WalGroupView>> group_at(std::uint64_t offset);
  /// Returns true if `offset` holds a group commit with a damaged header. Recognizes it by the
  /// valid record header that follows.
  Result<bool> has_remains_at(std::uint64_t offset);
  /// Calls `visit` for every valid group commit header at or after `offset`. Does not verify the
  /// records.
  Status each_header(std::uint64_t offset,
                     const std::function<void(std::uint64_t, const WalGroupHeader&)>& visit);

  const std::string& path() const { return path_; }
  std::uint64_t number() const { return number_; }
  std::uint64_t size() const { return size_; }
  /// Returns how much shorter the file is than its preallocated size.
  std::uint64_t missing_bytes() const { return missing_bytes_; }
  /// Returns true if any read so far has hit a bad sector.
  bool has_bad_blocks() const { return has_bad_blocks_; }

 private:
  WalReader(std::string path, std::uint64_t number) : path_(std::move(path)), number_(number) {}

  Status open_file(FileSystem& files, WalReading reading, const OnBadBlocks& on_bad);
  Status check_header(std::uint64_t node_hash);
  /// Returns bytes [offset, offset + length). `offset` must be block-aligned, and the range must
  /// lie within the file.
  Result<std::string_view> bytes(std::uint64_t offset, std::uint64_t length);
  bool parse_records(std::string_view group, WalGroupView& view) const;

  std::string path_;
  std::uint64_t number_;
  std::unique_ptr<File> file_;
  std::uint64_t size_ = 0;
  std::uint64_t missing_bytes_ = 0;
  bool has_bad_blocks_ = false;
  std::uint64_t seed_ = 0;
  AlignedBuffer window_;
  std::uint64_t window_offset_ = 0;
  std::uint64_t window_bytes_ = 0;
  std::uint64_t next_window_ = 0;  // size of the next read; doubles with each read
};

}  // namespace segue::storage
