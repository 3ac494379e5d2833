#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string_view>

#include "storage/io/aligned_buffer.h"
#include "storage/segment/segment_files.h"

namespace segue::storage {

/// A growable byte string in aligned memory, as direct I/O requires. Not thread-safe.
class SegmentBuffer {
 public:
  char* data() { return memory_.data(); }
  std::size_t size() const { return size_; }
  std::string_view view() const { return {memory_.data(), size_}; }

  void clear() { size_ = 0; }
  /// Sets the size; new bytes are undefined.
  void resize(std::size_t size) {
    if (size > memory_.size()) memory_.reserve(std::max(size, 2 * memory_.size()), size_);
    size_ = size;
  }
  /// Grows the buffer by `count` bytes and returns a pointer to them.
  char* extend(std::size_t count) {
    resize(size_ + count);
    return data() + size_ - count;
  }
  void append(std::string_view bytes) {
    if (!bytes.empty()) std::memcpy(extend(bytes.size()), bytes.data(), bytes.size());
  }
  /// Appends zeros until the size is a multiple of the disk block size.
  void pad() {
    const std::size_t past = size_ % SegmentFiles::kBlock;
    if (past == 0) return;
    const std::size_t zeros = SegmentFiles::kBlock - past;
    std::memset(extend(zeros), 0, zeros);
  }
  /// Frees the buffer if it has grown beyond `capacity`, so that one huge message cannot pin
  /// memory.
  void shrink(std::size_t capacity) {
    if (memory_.size() > capacity) *this = {};
  }

 private:
  AlignedBuffer memory_;
  std::size_t size_ = 0;
};

}  // namespace segue::storage
