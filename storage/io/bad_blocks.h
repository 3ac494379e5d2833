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

/// What the disk cannot read of a file (bad sectors), by blocks of this size, the page cache's.
constexpr std::size_t kDiskBlock = 4096;

/// Blocks that a read did not get, though each was tried several times.
struct BadBlocks {
  std::string path;
  std::vector<std::uint64_t> offsets;  // of what is missing, ascending: one for each block
  std::size_t wanted = 0;              // blocks that the read was of
  std::string reason;                  // the last failure
};

/// Decides what becomes of such a read: OK gives zeros for the bad blocks, so that they are damaged
/// bytes like others, which checksums find; another status is what the read answers.
using OnBadBlocks = std::function<Status(const BadBlocks&)>;

/// The same file, but a read that fails with CORRUPTION is made again block by block, and only the
/// blocks that keep failing are bad. All else is as the file has it.
std::unique_ptr<File> read_around_bad_blocks(std::unique_ptr<File> file, OnBadBlocks on_bad);

/// For what is worth nothing unless all of it is there: CORRUPTION, with file and offset.
Status refuse_bad_blocks(const BadBlocks& bad);

/// For a running node: each is an ERROR in the log, and the rest goes on. But when a large read
/// gets nothing at all, it is no bad sector but a disk that is away, which may come back:
/// IO_ERROR.
OnBadBlocks go_on_without_bad_blocks(Logger& log);

/// Writes whole blocks, with what the file has in front of the bytes and behind them: to write a
/// part of a block, the system would have to read the rest of it, and fail if it is bad.
Status write_whole_blocks(File& file, std::uint64_t offset, std::string_view bytes);

/// Another file system, all of whose files are read around bad blocks.
class BadBlocksFileSystem final : public FileSystem {
 public:
  /// `below` outlives this. `on_bad` is called from any thread that reads.
  BadBlocksFileSystem(FileSystem& below, OnBadBlocks on_bad)
      : below_(below), on_bad_(std::move(on_bad)) {}

  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status rename(const std::string& from, const std::string& to) override {
    return below_.rename(from, to);
  }
  Status link(const std::string& from, const std::string& to) override {
    return below_.link(from, to);
  }
  Status remove(const std::string& path) override { return below_.remove(path); }
  Status remove_directory(const std::string& path) override {
    return below_.remove_directory(path);
  }
  Status make_directories(const std::string& path) override {
    return below_.make_directories(path);
  }
  Status sync_directory(const std::string& path) override { return below_.sync_directory(path); }
  Status sync_all(const std::string& path) override { return below_.sync_all(path); }
  Result<std::vector<std::string>> list(const std::string& path) override {
    return below_.list(path);
  }
  bool exists(const std::string& path) override { return below_.exists(path); }
  Result<std::uint64_t> free_bytes(const std::string& path) override {
    return below_.free_bytes(path);
  }
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override {
    return below_.lock(path);
  }

 private:
  FileSystem& below_;
  const OnBadBlocks on_bad_;
};

}  // namespace segue::storage
