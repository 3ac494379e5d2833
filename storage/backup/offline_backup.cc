#include "storage/backup/offline_backup.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "storage/backup/backup_copy.h"
#include "storage/directory/data_directory.h"
#include "storage/directory/node_directories.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

constexpr const char* kNodeLock = "node.lock";

std::string without_slash(std::string path) {
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return path;
}

/// Lists every file that a node reads at startup, with the `identity` file last.
Result<std::vector<std::string>> files_of(FileSystem& files, const std::string& directory) {
  std::vector<std::string> paths;
  if (files.exists(directory + "/wal")) {
    auto names = files.list(directory + "/wal");
    if (!names.is_ok()) return names.status();
    for (const std::string& name : *names) {
      if (parse_wal_file_name(name)) paths.push_back("wal/" + name);
    }
  }
  for (const char* const name : {"catalog.db", "catalog.db-wal"}) {
    if (files.exists(directory + "/" + name)) paths.emplace_back(name);
  }
  BackupWalk walk(files, directory);
  for (Result<bool> more = true; *more;) {
    more = walk.next(paths);
    if (!more.is_ok()) return more.status();
  }
  paths.emplace_back("identity");
  return paths;
}

/// A destination directory. The destructor removes the copied files unless keep() was called.
class Target {
 public:
  Target(FileSystem& files, std::string path) : files_(files), path_(std::move(path)) {}
  ~Target() {
    if (!prepared_ || kept_) return;
    for (const std::string& name : names_) (void)remove_tree(files_, path_ + "/" + name);
    if (!created_.empty()) (void)remove_tree(files_, path_);
    (void)remove_created_directories(files_, path_, created_);
  }
  Target(const Target&) = delete;
  Target& operator=(const Target&) = delete;

  Status prepare(const std::string& ignored) {
    SEGUE_RETURN_IF_ERROR(prepare_empty_directory(files_, path_, ignored, created_));
    prepared_ = true;
    return {};
  }
  /// Returns the full path for the relative `path`, creating its parent directory.
  Result<std::string> prepare_file(const std::string& path) {
    const std::string first = path.substr(0, path.find('/'));
    if (names_.empty() || names_.back() != first) names_.push_back(first);
    const std::string full_path = path_ + "/" + path;
    if (parent_of(full_path) != directory_) {
      directory_ = parent_of(full_path);
      SEGUE_RETURN_IF_ERROR(files_.make_directories(directory_));
    }
    return full_path;
  }
  void keep() { kept_ = true; }
  const std::string& path() const { return path_; }

 private:
  FileSystem& files_;
  const std::string path_;
  std::vector<std::string> names_;  // files and folders created directly in `path_`, for cleanup
  std::string directory_;           // most recently created subdirectory
  /// The outermost directory that prepare() had to create, so that cleanup can remove it. Empty if
  /// `path_` already existed.
  std::string created_;
  bool prepared_ = false;
  bool kept_ = false;
};

class BackupCopier {
 public:
  BackupCopier(FileSystem& files, Target& target, const BackupProgress& progress,
               std::uint64_t total)
      : files_(files), target_(target), progress_(progress), total_(total) {}

  Result<BackupFile> copy(const std::string& from, const std::string& path) {
    auto to = target_.prepare_file(path);
    if (!to.is_ok()) return to.status();
    auto copy = FileCopy::open(files_, from, *to);
    if (!copy.is_ok()) return copy.status();
    Result<bool> ended = false;
    while (!*ended) {
      const std::uint64_t before = (*copy)->bytes();
      ended = (*copy)->step();
      if (!ended.is_ok()) return ended.status();
      copied_ += (*copy)->bytes() - before;
      if (progress_ && !progress_(copied_, total_)) {
        return Status(Code::kConnectionForced, "the copy was interrupted");
      }
    }
    return BackupFile{path, (*copy)->bytes(), (*copy)->checksum()};
  }

 private:
  FileSystem& files_;
  Target& target_;
  const BackupProgress& progress_;
  const std::uint64_t total_;
  std::uint64_t copied_ = 0;
};

Result<Identity> identity_of(FileSystem& files, const std::string& directory) {
  auto identity = DataDirectory::read_identity(files, directory);
  if (identity.is_ok() || files.exists(directory + "/identity")) return identity;
  return Status(
      Code::kInvalidConfig,
      directory +
          ": is not a data directory: it has no file 'identity'. Specify the configured data_dir");
}

Status check_disjoint(const std::string& directory, const std::string& target) {
  if (target != directory && !target.starts_with(directory + "/") &&
      !directory.starts_with(target + "/")) {
    return {};
  }
  return Status(
      Code::kInvalidConfig,
      fmt::format(
          "{} and {} are the same directory, or one contains the other. Choose another target",
          target, directory));
}

Result<std::uint64_t> total_bytes(FileSystem& files, const std::string& directory,
                                  const std::vector<std::string>& paths) {
  std::uint64_t total = 0;
  for (const std::string& path : paths) {
    auto file = files.open(fmt::format("{}/{}", directory, path), OpenMode::kRead);
    if (!file.is_ok()) return file.status();
    auto size = (*file)->size();
    if (!size.is_ok()) return size.status();
    total += *size;
  }
  return total;
}

}  // namespace

Result<BackupManifest> back_up(FileSystem& files, const Clock& clock, const std::string& directory,
                               const std::string& target_path, const BackupProgress& progress) {
  const std::string root = without_slash(directory);
  Target target(files, without_slash(target_path));
  SEGUE_RETURN_IF_ERROR(check_disjoint(root, target.path()));
  SEGUE_RETURN_IF_ERROR(expect_directory(files, root));
  auto identity = identity_of(files, root);
  if (!identity.is_ok()) return identity.status();
  auto lock = DataDirectory::lock_existing(files, root);
  if (!lock.is_ok()) {
    return Status(lock.status().code(),
                  lock.status().message() +
                      ", or back up the running node with `segue backup --online TARGET`");
  }
  BackupManifest manifest;
  manifest.identity = std::move(*identity);
  manifest.taken_ms = clock.wall_ms();
  auto paths = files_of(files, root);
  if (!paths.is_ok()) return paths.status();
  auto total = total_bytes(files, root, *paths);
  if (!total.is_ok()) return total.status();
  SEGUE_RETURN_IF_ERROR(target.prepare(""));
  SEGUE_RETURN_IF_ERROR(check_free_space(files, target.path(), *total, paths->size(), 0));
  BackupCopier copier(files, target, progress, *total);
  for (const std::string& path : *paths) {
    auto file = copier.copy(fmt::format("{}/{}", root, path), path);
    if (!file.is_ok()) return file.status();
    manifest.files.push_back(std::move(*file));
  }
  SEGUE_RETURN_IF_ERROR(files.sync_all(target.path()));
  SEGUE_RETURN_IF_ERROR(target.prepare_file(kBackupManifestName).status());
  SEGUE_RETURN_IF_ERROR(write_backup_manifest(files, target.path(), manifest));
  target.keep();
  return manifest;
}

Result<BackupManifest> restore(FileSystem& files, const std::string& source,
                               const std::string& directory, const BackupProgress& progress) {
  const std::string from = without_slash(source);
  Target target(files, without_slash(directory));
  SEGUE_RETURN_IF_ERROR(check_disjoint(from, target.path()));
  SEGUE_RETURN_IF_ERROR(expect_directory(files, from));
  auto manifest = read_backup_manifest(files, from);
  if (!manifest.is_ok()) return manifest.status();
  SEGUE_RETURN_IF_ERROR(target.prepare(kNodeLock));
  const std::string lock_path = target.path() + "/" + kNodeLock;
  auto lock = files.lock(lock_path);
  if (!lock.is_ok()) {
    return Status(Code::kInvalidConfig, target.path() +
                                            ": is in use by another process (it holds node.lock). "
                                            "Stop that process or choose another directory");
  }
  SEGUE_RETURN_IF_ERROR(target.prepare_file(kNodeLock).status());
  SEGUE_RETURN_IF_ERROR(
      check_free_space(files, target.path(), manifest->bytes(), manifest->files.size(), 0));
  const auto marker = target.prepare_file(kRestoredMarkerName);
  if (!marker.is_ok()) return marker.status();
  SEGUE_RETURN_IF_ERROR(files.open(*marker, OpenMode::kReadWrite).status());
  BackupCopier copier(files, target, progress, manifest->bytes());
  // A node can start as soon as the `identity` file exists. That file is the manifest's last entry,
  // and is copied only after all other files are synced.
  for (const BackupFile& expected : manifest->files) {
    if (expected.path == "identity") SEGUE_RETURN_IF_ERROR(files.sync_all(target.path()));
    const std::string path = from + "/" + expected.path;
    if (!files.exists(path)) {
      return Status(
          Code::kCorruption,
          path +
              ": is missing, but the manifest lists it. Use another backup; nothing was restored");
    }
    auto copied = copier.copy(path, expected.path);
    if (!copied.is_ok()) return copied.status();
    if (*copied == expected) continue;
    const std::string what =
        copied->bytes == expected.bytes
            ? "fails its checksum"
            : fmt::format("has {} bytes, but the manifest lists {}", copied->bytes, expected.bytes);
    return Status(
        Code::kCorruption,
        fmt::format("{}: is damaged: it {}. Use another backup; nothing was restored", path, what));
  }
  SEGUE_RETURN_IF_ERROR(files.sync_all(target.path()));
  // The backup may be from before the node's removal, and `segue up` skips a node with this marker.
  SEGUE_RETURN_IF_ERROR(files.remove(target.path() + ".removed"));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(parent_of(target.path())));
  target.keep();
  return manifest;
}

}  // namespace segue::storage
