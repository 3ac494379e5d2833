#pragma once

#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "common/base/checksum.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Copies one file in chunks and computes its checksum. The source may grow during the copy. Not
/// thread-safe.
class FileCopy {
 public:
  static constexpr std::size_t kChunkBytes = 1 << 20;

  /// Starts copying up to `max_bytes` of `from` to a new file `to`. The copy is then extended with
  /// zeros to `padded` bytes, as a sparse file where supported.
  static Result<std::unique_ptr<FileCopy>> open(FileSystem& files, const std::string& from,
                                                const std::string& to,
                                                std::uint64_t max_bytes = kAll,
                                                std::uint64_t padded = 0);
  static constexpr std::uint64_t kAll = std::numeric_limits<std::uint64_t>::max();

  /// Copies the next chunk and returns true after the last. Syncs large files periodically to limit
  /// dirty pages. The caller must sync small files.
  Result<bool> step();
  std::uint64_t bytes() const { return offset_; }
  std::uint64_t checksum() const { return checksum_.digest(); }

 private:
  FileCopy(std::unique_ptr<File> from, std::unique_ptr<File> to, std::uint64_t max_bytes,
           std::uint64_t padded);
  Status pad();

  std::unique_ptr<File> from_;
  std::unique_ptr<File> to_;
  const std::uint64_t max_bytes_;
  const std::uint64_t padded_;
  std::uint64_t offset_ = 0;
  std::uint64_t synced_ = 0;
  StreamingChecksum checksum_;
  std::string buffer_;
};

/// Lists the files to back up from a data directory. These are the segments, the checkpoints, and
/// the metadata files `copy`, `log_ends` and `quarantine`. Each call to next() reads only one
/// directory, so that it returns quickly.
class BackupWalk {
 public:
  BackupWalk(FileSystem& files, std::string root) : files_(files), root_(std::move(root)) {}

  /// Appends the files of the next directory, relative to the root. Returns false when done.
  Result<bool> next(std::vector<std::string>& paths);

 private:
  Result<std::vector<std::string>> list(const std::string& relative_path) const;

  FileSystem& files_;
  const std::string root_;
  bool begun_ = false;
  std::vector<std::string> shards_;  // shard directories not yet visited, such as "shards/7"
  std::vector<std::string> queues_;  // the current shard's queue directories not yet visited
};

/// Returns how many bytes of the segment file `data` are safe to copy while the node is running.
/// The safe part ends after the last record listed in the segment's index. New messages may
/// overwrite anything beyond that.
///
/// Returns `size` if the segment is sealed or its last record cannot be found.
Result<std::uint64_t> end_of_indexed(FileSystem& files, const std::string& data,
                                     std::uint64_t size);

/// Creates the directory `path`, or checks that it is empty. An entry named `ignored` is allowed.
/// Sets `created` to the topmost new directory, or to "" if `path` already existed. Returns
/// INVALID_CONFIG if `path` is not empty, or is inside a data directory or backup.
Status prepare_empty_directory(FileSystem& files, const std::string& path,
                               const std::string& ignored, std::string& created);

/// Undoes prepare_empty_directory(): removes the empty `path` and its empty parents up to
/// `created`. Does nothing if `created` is empty.
Status remove_created_directories(FileSystem& files, const std::string& path,
                                  const std::string& created);

/// Returns NO_SPACE unless `count` files totalling `bytes` fit at `path` with `keep_free` bytes to
/// spare.
Status check_free_space(FileSystem& files, const std::string& path, std::uint64_t bytes,
                        std::uint64_t count, std::uint64_t keep_free);

}  // namespace segue::storage
