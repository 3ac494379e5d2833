#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "storage/io/file_releaser.h"
#include "storage/io/file_system.h"
#include "storage/io/posix_file.h"

namespace segue::storage {

/// The real file system. Thread-safe. The space of a large deleted file is reclaimed
/// asynchronously, at the latest when this object is destroyed.
///
/// If the process is out of file descriptors, calls wait briefly for one before they fail.
class PosixFileSystem final : public FileSystem {
 public:
  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove(const std::string& path) override;
  void pace_deletions(DiskBudget* budget) override { releaser_.set_budget(budget); }
  Status remove_directory(const std::string& path) override;
  Status make_directories(const std::string& path) override;
  Status sync_directory(const std::string& path) override;
  Status sync_all(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& path) override;
  bool exists(const std::string& path) override;
  Result<std::uint64_t> free_bytes(const std::string& path) override;
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override;

 private:
  /// Handles the failure to open `path` for a sync. A failed sync stops the process, so if only a
  /// descriptor was lacking, this syncs the whole file system through the lock file instead.
  Status sync_unopened(const std::string& path, int error_number);

  FileReleaser releaser_;
  std::mutex mutex_;                         // guards lock_file_
  std::weak_ptr<FileDescriptor> lock_file_;  // the latest lock, while it is held
};

/// Resolves symbolic links, "." and ".." in the existing part of `path`. Returns `path` on error.
std::string resolved_path(const std::string& path);

/// Creates an empty file with Segue's permissions unless it exists. Call this before a library
/// creates the file with its own permissions. Returns IO_ERROR or NO_SPACE on failure.
Status make_empty_file(const std::string& path);

}  // namespace segue::storage
