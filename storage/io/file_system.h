#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::storage {

class DiskBudget;

/// An open file. Not thread-safe. Closing the file does not sync it.
///
/// Calls retry on EINTR and after short transfers. They return NO_SPACE for ENOSPC and EDQUOT, and
/// IO_ERROR otherwise. The message names the path, operation, offset and system error.
class File {
 public:
  virtual ~File() = default;
  /// Reads `size` bytes at `offset`, or fewer at the end of the file. Returns CORRUPTION on EIO;
  /// see storage/io/bad_blocks.h.
  virtual Result<std::size_t> read(std::uint64_t offset, char* to, std::size_t size) = 0;
  /// Writes `chunks` contiguously at `offset` (pwritev).
  virtual Status write(std::uint64_t offset, std::span<const std::string_view> chunks) = 0;
  /// Makes later writes to a file that was opened for direct I/O go through the page cache, or past
  /// it again. This is only a hint.
  virtual void use_page_cache(bool /*cached*/) {}
  /// Asks the kernel to start writeback of a range, to shorten a later sync(). This is only a hint
  /// and guarantees no durability.
  virtual void begin_sync(std::uint64_t /*offset*/, std::uint64_t /*size*/) {}
  /// Grows the file to `size` bytes and reserves their disk space without writing them (fallocate).
  /// The new bytes read as zeros. Returns NOT_IMPLEMENTED if the file system cannot do that.
  virtual Status allocate(std::uint64_t /*size*/) {
    return Status(Code::kNotImplemented, path_ + ": cannot allocate");
  }
  /// Makes the content and size durable (fdatasync). After a failure, earlier writes may be lost.
  virtual Status sync() = 0;
  virtual Status truncate(std::uint64_t size) = 0;
  virtual Result<std::uint64_t> size() = 0;
  const std::string& path() const { return path_; }

 protected:
  explicit File(std::string path) : path_(std::move(path)) {}

 private:
  std::string path_;
};

enum class OpenMode {
  kRead,             // the file must exist
  kReadWrite,        // creates the file if it is missing
  kReadFresh,        // like kRead, but first evicts the file's clean pages from the page cache
  kReadDirect,       // O_DIRECT: offsets, sizes and buffers must be aligned to 4096
  kReadWriteDirect,  // like kReadWrite, with O_DIRECT; fails with NOT_IMPLEMENTED if unsupported
};

/// A lock on a file, held until destroyed (or the process dies).
class FileLock {
 public:
  virtual ~FileLock() = default;
};

/// The file system calls used by the storage layer. Abstract, so that tests can inject faults.
/// Thread-safe.
class FileSystem {
 public:
  virtual ~FileSystem() = default;
  virtual Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) = 0;
  /// Renames a file, replacing `to` if it exists. To make the rename durable, call sync_directory()
  /// on the parent directory.
  virtual Status rename(const std::string& from, const std::string& to) = 0;
  /// Creates the hard link `to`, which must not exist. Returns NOT_IMPLEMENTED if the file system
  /// has no hard links.
  virtual Status link(const std::string& from, const std::string& to) = 0;
  /// Deletes a file. Succeeds if the file does not exist.
  virtual Status remove(const std::string& path) = 0;
  /// Frees the space of deleted files only as fast as `budget` allows. The budget must stay valid
  /// until the next call. Null removes the limit.
  virtual void pace_deletions(DiskBudget* /*budget*/) {}
  /// Removes an empty directory; no error if missing.
  virtual Status remove_directory(const std::string& path) = 0;
  /// Creates a directory and its parents. Succeeds if the directory exists.
  virtual Status make_directories(const std::string& path) = 0;
  /// Makes the creation, renaming and deletion of the directory's entries durable.
  virtual Status sync_directory(const std::string& path) = 0;
  /// Syncs the entire file system that contains `path` (syncfs). Cheaper than syncing many files.
  virtual Status sync_all(const std::string& path) = 0;
  /// Returns the sorted names in a directory, without "." and "..", or NOT_FOUND.
  virtual Result<std::vector<std::string>> list(const std::string& path) = 0;
  virtual bool exists(const std::string& path) = 0;
  /// Returns the bytes available to this process on the file system that contains `path`.
  virtual Result<std::uint64_t> free_bytes(const std::string& path) = 0;
  /// Locks `path` exclusively. Returns RESOURCE_LOCKED if another process holds the lock.
  virtual Result<std::unique_ptr<FileLock>> lock(const std::string& path) = 0;
};

/// Returns the directory that contains `path`, or "." if `path` has no slash.
std::string parent_of(const std::string& path);
/// Returns `path` relative to `root`, or unchanged if it is not inside `root`.
std::string relative_to(const std::string& root, const std::string& path);
/// Removes the slashes at the end of `path`, unless it is the root directory.
std::string without_slash(std::string path);
/// Like FileSystem::list(), but returns an empty list if the directory does not exist.
Result<std::vector<std::string>> list_if_exists(FileSystem& files, const std::string& path);
/// Returns `size` bytes at `offset`, or fewer at the end of the file.
Result<std::string> read_bytes(File& file, std::uint64_t offset, std::size_t size);
/// Returns the first `size` bytes of the file at `path`, or all of a shorter file.
Result<std::string> read_start(FileSystem& files, const std::string& path, std::size_t size);
inline Status write_bytes(File& file, std::uint64_t offset, std::string_view bytes) {
  return file.write(offset, std::span(&bytes, 1));
}
/// Returns the size of a file in bytes.
Result<std::uint64_t> size_of(FileSystem& files, const std::string& path);
/// Removes a file or directory recursively. Succeeds if `path` does not exist.
Status remove_tree(FileSystem& files, const std::string& path);
/// Replaces a file atomically and durably with the concatenated `parts`. A failed sync is also
/// reported to `fatal`. After any other error, the old file remains.
Status replace_file(FileSystem& files, const std::string& path,
                    std::span<const std::string_view> parts,
                    const std::function<void(const Status&)>& fatal);
/// Like the function above, for a file whose failed sync is an ordinary error.
Status replace_file(FileSystem& files, const std::string& path, std::string_view text);

}  // namespace segue::storage
