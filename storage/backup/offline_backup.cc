#include "storage/backup/offline_backup.h"

#include <fmt/format.h>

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

/// Lists every file that a node reads at startup, with the `identity` file last.
Result<std::vector<std::string>> files_of(FileSystem& files, const std::string& directory) {
  std::vector<std::string> paths;
  SEGUE_ASSIGN_OR_RETURN(wal_names, list_if_exists(files, directory + "/wal"));
  for (const std::string& name : wal_names) {
    if (parse_wal_file_name(name)) paths.push_back("wal/" + name);
  }
  for (const char* const name : {"catalog.db", "catalog.db-wal"}) {
    if (files.exists(directory + "/" + name)) paths.emplace_back(name);
  }
  BackupWalk walk(files, directory);
  while (true) {
    SEGUE_ASSIGN_OR_RETURN(step, walk.next(paths));
    if (step == Step::kDone) break;
  }
  paths.emplace_back("identity");
  return paths;
}

/// Copies the file `path` from `directory` to the target, and reports each chunk to `progress`.
Status copy_with_progress(FileSystem& files, const std::string& directory, const std::string& path,
                          BackupTarget& target, const BackupProgress& progress,
                          std::uint64_t total_bytes) {
  const std::string source = directory + "/" + path;
  while (true) {
    SEGUE_ASSIGN_OR_RETURN(step, target.copy_chunk(files, {source, path}));
    if (progress && !progress(target.copied_bytes(), total_bytes)) {
      return Status(Code::kConnectionForced, "the copy was interrupted");
    }
    if (step == Step::kDone) return {};
  }
}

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

Result<BackupManifest> back_up_to(BackupTarget& target, FileSystem& files, const Clock& clock,
                                  const std::string& root, std::uint64_t id,
                                  const BackupProgress& progress) {
  SEGUE_RETURN_IF_ERROR(check_disjoint(root, target.path()));
  SEGUE_RETURN_IF_ERROR(expect_directory(files, root));
  SEGUE_ASSIGN_OR_RETURN(identity, identity_of(files, root));
  auto lock = DataDirectory::lock_existing(files, root);
  if (!lock.is_ok()) {
    return Status(lock.status().code(),
                  lock.status().message() +
                      ", or back up the running node with `segue backup --online TARGET`");
  }
  BackupManifest manifest;
  manifest.identity = std::move(identity);
  manifest.id = id;
  manifest.taken_ms = clock.wall_ms();
  SEGUE_ASSIGN_OR_RETURN(paths, files_of(files, root));
  std::uint64_t total = 0;
  for (const std::string& path : paths) {
    SEGUE_ASSIGN_OR_RETURN(size, size_of(files, fmt::format("{}/{}", root, path)));
    total += size;
  }
  SEGUE_RETURN_IF_ERROR(target.prepare());
  SEGUE_RETURN_IF_ERROR(check_free_space(files, target.path(), total, paths.size(), 0));
  for (const std::string& path : paths) {
    SEGUE_RETURN_IF_ERROR(copy_with_progress(files, root, path, target, progress, total));
  }
  SEGUE_RETURN_IF_ERROR(target.finish(manifest));
  return manifest;
}

Result<BackupManifest> restore_to(BackupTarget& target, FileSystem& files, const std::string& from,
                                  const BackupProgress& progress) {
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
  SEGUE_RETURN_IF_ERROR(target.claim(kNodeLock).status());
  SEGUE_RETURN_IF_ERROR(
      check_free_space(files, target.path(), manifest->bytes(), manifest->files.size(), 0));
  SEGUE_ASSIGN_OR_RETURN(marker, target.claim(kRestoredMarkerName));
  SEGUE_RETURN_IF_ERROR(files.open(marker, OpenMode::kReadWrite).status());
  const std::uint64_t total = manifest->bytes();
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
    SEGUE_RETURN_IF_ERROR(copy_with_progress(files, from, expected.path, target, progress, total));
    const BackupFile& copied = target.copied().back();
    if (copied == expected) continue;
    const std::string what =
        copied.bytes == expected.bytes
            ? "fails its checksum"
            : fmt::format("has {} bytes, but the manifest lists {}", copied.bytes, expected.bytes);
    return Status(
        Code::kCorruption,
        fmt::format("{}: is damaged: it {}. Use another backup; nothing was restored", path, what));
  }
  SEGUE_RETURN_IF_ERROR(files.sync_all(target.path()));
  // The backup may be from before the node's removal, and `segue up` skips a node with this marker.
  SEGUE_RETURN_IF_ERROR(files.remove(target.path() + ".removed"));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(parent_of(target.path())));
  return manifest;
}

}  // namespace

Result<BackupManifest> back_up(FileSystem& files, const Clock& clock, const std::string& directory,
                               const std::string& target_path, std::uint64_t id,
                               const BackupProgress& progress) {
  BackupTarget target(files, without_slash(target_path));
  auto manifest = back_up_to(target, files, clock, without_slash(directory), id, progress);
  if (!manifest) (void)target.discard();
  return manifest;
}

Result<BackupManifest> restore(FileSystem& files, const std::string& source,
                               const std::string& directory, const BackupProgress& progress) {
  BackupTarget target(files, without_slash(directory));
  auto manifest = restore_to(target, files, without_slash(source), progress);
  if (!manifest) (void)target.discard();
  return manifest;
}

}  // namespace segue::storage
