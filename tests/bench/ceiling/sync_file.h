#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::bench {

/// A preallocated file that is overwritten as a ring, so a sync never has to write metadata. This
/// is the best case for a write-ahead log. The destructor deletes the file. Not thread-safe.
class SyncFile {
 public:
  enum class Mode {
    kBuffered,  // writes through the page cache with pwritev(), then calls fdatasync()
    kDirect,    // bypasses the page cache with O_DIRECT, then calls fdatasync()
  };

  /// Maximum number of bytes per write_group() call.
  static constexpr std::size_t kMaxGroup = 4u << 20;

  /// Creates the file and fills it with data, so that later writes allocate no disk blocks.
  static Result<SyncFile> create(const std::string& path, std::uint64_t bytes, Mode mode);
  ~SyncFile();
  SyncFile(SyncFile&& other) noexcept;
  SyncFile& operator=(SyncFile&&) = delete;

  /// Writes `chunks` contiguously and syncs. Requires a total size of at most kMaxGroup.
  Status write_group(const std::vector<std::string_view>& chunks);

 private:
  SyncFile(std::string path, int fd, std::uint64_t bytes, Mode mode, char* buffer);
  Status write_direct(const std::vector<std::string_view>& chunks, std::size_t bytes);
  Status write_buffered(const std::vector<std::string_view>& chunks, std::size_t bytes);

  std::string path_;
  int fd_;
  std::uint64_t bytes_;
  Mode mode_;
  /// The aligned buffer that O_DIRECT writes require. Its size is kMaxGroup plus one block.
  char* buffer_;
  std::uint64_t offset_ = 0;
};

}  // namespace segue::bench
