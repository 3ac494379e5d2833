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

/// Encodes a group of records into one aligned buffer, ready to be written. Not thread-safe.
class WalGroup {
 public:
  /// Starts a group; `header.records` and `header.bytes` are filled in by finish().
  void begin(const WalGroupHeader& header, std::uint64_t seed);
  void add(const LogRecord& record);
  bool is_open() const { return bytes_ > 0; }
  /// Returns the size of the open group including its header, or 0 if no group is open.
  std::uint64_t bytes() const { return bytes_; }
  /// Returns the encoded group, padded to a multiple of kWalBlock. Valid until close().
  std::string_view finish();
  void close();

 private:
  AlignedBuffer buffer_;
  WalGroupHeader header_;
  std::uint64_t seed_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::storage
