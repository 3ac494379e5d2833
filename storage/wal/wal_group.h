#pragma once

#include <cstdint>
#include <string_view>

#include "storage/api/log_record.h"
#include "storage/io/aligned_buffer.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

/// Returns the encoded size of `record`.
inline std::uint64_t wal_record_bytes(const LogRecord& record) {
  std::uint64_t bytes = WalRecordHeader::kBytes + record.command.size();
  for (const SharedBytes& body : record.bodies) bytes += body.size();
  return bytes;
}

/// Encodes the WAL records of one group commit into an aligned write buffer. Not thread-safe.
class WalGroup {
 public:
  /// Starts a new group commit. finish() later fills in the header's record count and size.
  void begin(const WalGroupHeader& header, std::uint64_t seed);
  void add(const LogRecord& record);
  bool is_open() const { return bytes_ > 0; }
  /// Returns the group commit's size so far, including its header. Returns 0 before begin() and
  /// after close().
  std::uint64_t bytes() const { return bytes_; }
  /// Returns the bytes to write to the WAL, padded to a multiple of kWalBlock. The view is valid
  /// until close().
  std::string_view finish();
  void close();

 private:
  AlignedBuffer buffer_;
  WalGroupHeader header_;
  std::uint64_t seed_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::storage
