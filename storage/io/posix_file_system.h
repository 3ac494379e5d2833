#pragma once

#include <memory>
#include <string>
#include <vector>

#include "storage/io/file_releaser.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The real file system. Thread-safe. The space of a large deleted file is reclaimed
/// asynchronously, at the latest when this object is destroyed.
class PosixFileSystem final : public FileSystem {
 public:
  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove(const std::string& path) override;
  Status remove_directory(const std::string& path) override;
  Status make_directories(const std::string& path) override;
  Status sync_directory(const std::string& path) override;
  Status sync_all(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& path) override;
  bool exists(const std::string& path) override;
  Result<std::uint64_t> free_bytes(const std::string& path) override;
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override;

 private:
  FileReleaser releaser_;
};

/// Resolves symbolic links, "." and ".." in the existing part of `path`. Returns `path` on error.
std::string resolved_path(const std::string& path);

/// Creates an empty file with Segue's permissions unless it exists. Call this before a library
/// creates the file with its own permissions. Returns IO_ERROR or NO_SPACE on failure.
Status make_empty_file(const std::string& path);

}  // namespace segue::storage
