#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/process/logging.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The granularity at which bad sectors are tracked. Equal to the page size.
constexpr std::size_t kDiskBlock = 4096;

/// The blocks of one read that remained unreadable after several attempts.
struct BadBlocks {
  std::string path;
  std::vector<std::uint64_t> offsets;  // file offset of each bad block, ascending
  std::size_t wanted = 0;              // total number of blocks in the read
  std::string reason;                  // error message of the last failed read
};

/// Decides the outcome of a read that hit bad blocks. If it returns OK, the blocks read as zeros
/// and checksums detect the damage. Any other status fails the read.
using OnBadBlocks = std::function<Status(const BadBlocks&)>;

/// Wraps `file` so that a read failing with CORRUPTION is retried block by block. Blocks that keep
/// failing are reported to `on_bad`.
std::unique_ptr<File> read_around_bad_blocks(std::unique_ptr<File> file, OnBadBlocks on_bad);

/// An OnBadBlocks handler that always fails the read. Returns CORRUPTION with the file and offset.
Status refuse_bad_blocks(const BadBlocks& bad);

/// Returns an OnBadBlocks handler that logs an error and lets the read succeed. A running node uses
/// it.
///
/// If every block of a large read is bad, the handler returns IO_ERROR instead. The disk is then
/// probably offline, and the data may become readable again.
OnBadBlocks tolerate_bad_blocks(Logger& log);

/// Writes `bytes` in a way that can overwrite a bad sector. A partial-block write would fail there,
/// because the kernel must first read the block. This function therefore pads the write to whole
/// blocks, using the file's existing content.
Status write_whole_blocks(File& file, std::uint64_t offset, std::string_view bytes);

/// Wraps a file system and applies read_around_bad_blocks() to every file it opens.
class BadBlocksFileSystem final : public FileSystem {
 public:
  /// `base` must outlive this object. `on_bad` is called on the reading thread.
  BadBlocksFileSystem(FileSystem& base, OnBadBlocks on_bad)
      : base_(base), on_bad_(std::move(on_bad)) {}

  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status rename(const std::string& from, const std::string& to) override {
    return base_.rename(from, to);
  }
  Status link(const std::string& from, const std::string& to) override {
    return base_.link(from, to);
  }
  Status remove(const std::string& path) override { return base_.remove(path); }
  Status remove_directory(const std::string& path) override { return base_.remove_directory(path); }
  Status make_directories(const std::string& path) override { return base_.make_directories(path); }
  Status sync_directory(const std::string& path) override { return base_.sync_directory(path); }
  Status sync_all(const std::string& path) override { return base_.sync_all(path); }
  Result<std::vector<std::string>> list(const std::string& path) override {
    return base_.list(path);
  }
  bool exists(const std::string& path) override { return base_.exists(path); }
  Result<std::uint64_t> free_bytes(const std::string& path) override {
    return base_.free_bytes(path);
  }
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override {
    return base_.lock(path);
  }

 private:
  FileSystem& base_;
  const OnBadBlocks on_bad_;
};

}  // namespace segue::storage
