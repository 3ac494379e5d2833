#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/status.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_buffer.h"

namespace segue::storage {

/// Reads a file sequentially through an aligned buffer, with or without direct I/O. Not
/// thread-safe.
class SegmentScanner {
 public:
  /// `file` must outlive the scanner. Bytes at or after `end` are ignored.
  SegmentScanner(File& file, std::uint64_t end) : file_(file), end_(end) {}

  /// Returns the bytes [offset, offset + size), or fewer at the end. Valid until the next call.
  Result<std::string_view> bytes(std::uint64_t offset, std::size_t size);
  std::uint64_t end() const { return end_; }

 private:
  File& file_;
  const std::uint64_t end_;
  SegmentBuffer window_;
  std::uint64_t window_offset_ = 0;
};

}  // namespace segue::storage
