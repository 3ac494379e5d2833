#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A copy-on-write view of another file system, for dry runs.
///
/// Changes are kept in memory. Extending a file with zeros uses no memory. The base file system is
/// never modified, except that lock() may create a lock file. Hard links are not supported. Not
/// thread-safe. Must outlive the files it opens.
class OverlayFileSystem final : public FileSystem {
 public:
  enum class Locks {
    kTaken,         // lock() locks the file in the base file system
    kHeldByCaller,  // the caller already holds the locks, so lock() does nothing
  };
  /// `base` must outlive this object.
  explicit OverlayFileSystem(FileSystem& base, Locks locks = Locks::kTaken)
      : base_(base), locks_(locks) {}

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

  /// The content of a modified file. Written data is kept in `chunks`. Unchanged data is read from
  /// the original file in the base file system.
  struct Content {
    std::string base;             // path of the base file; empty for a new file
    std::uint64_t base_size = 0;  // size of the base file, reduced by any truncate()
    std::uint64_t size = 0;
    /// The data written to the file, keyed by file offset. Chunks never overlap.
    std::map<std::uint64_t, std::string> chunks;

    void write(std::uint64_t offset, std::string_view bytes);
    void truncate(std::uint64_t to);

   private:
    void clear(std::uint64_t offset, std::uint64_t end);
  };

 private:
  bool is_in_base(const std::string& path);
  bool is_directory(const std::string& path);
  /// Returns the file's modifiable content, adding it to the overlay on first use.
  Result<std::shared_ptr<Content>> copy_up(const std::string& path);
  Status rename_directory(const std::string& from, const std::string& to);
  void mark_deleted(const std::string& path);

  FileSystem& base_;
  const Locks locks_;
  std::map<std::string, std::shared_ptr<Content>> files_;  // modified, created or renamed files
  std::set<std::string> directories_;                      // created directories
  /// Deleted paths. The overlay hides them, but they remain in the base file system.
  std::set<std::string> deleted_;
};

}  // namespace segue::storage
