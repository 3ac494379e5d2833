#pragma once

#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/checksum.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/backup/backup_manifest.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A file to copy into a BackupTarget. A running node may append to the file during the copy.
struct BackupSource {
  static constexpr std::uint64_t kAll = std::numeric_limits<std::uint64_t>::max();

  std::string from;  // the full path of the source file
  std::string path;  // the path of the copy, relative to the target
  std::uint64_t max_bytes = kAll;
  /// The copy is extended with zeros to this size, as a sparse file where supported.
  std::uint64_t padded = 0;
};

/// The directory that an online backup, an offline backup or a restore writes. Copies files into it
/// in chunks, and computes their checksums. Not thread-safe.
class BackupTarget {
 public:
  BackupTarget(FileSystem& files, std::string path) : files_(files), path_(std::move(path)) {}

  /// Creates the directory, or checks that it is empty. An entry named `ignored` is allowed.
  /// Returns INVALID_CONFIG if it is not empty, or is inside a data directory or backup.
  Status prepare(const std::string& ignored = "");
  /// Returns the full path for the relative `path`, and creates its parent directory. discard()
  /// will remove the file.
  Result<std::string> claim(const std::string& path);
  /// Copies the next chunk of `source`, which is read through `reader`. Returns kDone after the
  /// last chunk, and must be called with the same source until then. Syncs large files periodically
  /// to limit dirty pages.
  Result<Step> copy_chunk(FileSystem& reader, const BackupSource& source);
  /// Adds a claimed file that the caller has written to copied().
  Status add_written(const std::string& path);
  /// Syncs all files, and then writes `manifest` with the list of copied files.
  Status finish(BackupManifest& manifest);
  /// Removes the claimed and copied files, and the directories that prepare() created.
  Status discard();

  const std::string& path() const { return path_; }
  const std::vector<BackupFile>& copied() const { return copied_; }
  /// Includes the chunks of an unfinished file.
  std::uint64_t copied_bytes() const { return finished_bytes_ + (copy_ ? copy_->offset : 0); }

 private:
  /// The file that is being copied.
  struct Copy {
    std::unique_ptr<File> from;
    std::unique_ptr<File> to;
    std::uint64_t offset = 0;
    std::uint64_t synced = 0;
    StreamingChecksum checksum;
    std::string buffer;

    Result<Step> step(const BackupSource& source);
    Status pad(std::uint64_t size);
  };

  void add(BackupFile file);

  FileSystem& files_;
  const std::string path_;
  std::string created_;             // the outermost directory that prepare() created, if any
  std::vector<std::string> names_;  // the files and folders claimed directly in `path_`, in order
  std::string last_directory_;      // avoids a repeated mkdir for every file in a directory
  std::unique_ptr<Copy> copy_;
  std::vector<BackupFile> copied_;
  std::uint64_t finished_bytes_ = 0;
};

/// Lists the files to back up from a data directory. These are the segments, the checkpoints, and
/// the metadata files `copy`, `log_ends` and `quarantine`. Each call to next() reads only one
/// directory, so that it returns quickly.
class BackupWalk {
 public:
  BackupWalk(FileSystem& files, std::string root) : files_(files), root_(std::move(root)) {}

  /// Appends the files of the next directory, relative to the root. Returns kDone if none is left.
  Result<Step> next(std::vector<std::string>& paths);

 private:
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

/// Returns NO_SPACE unless `count` files totalling `bytes` fit at `path` with `keep_free` bytes to
/// spare.
Status check_free_space(FileSystem& files, const std::string& path, std::uint64_t bytes,
                        std::uint64_t count, std::uint64_t keep_free);

}  // namespace segue::storage
