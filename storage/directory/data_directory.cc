#include "storage/directory/data_directory.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string_view>
#include <thread>
#include <vector>

#include "common/text/number_format.h"
#include "storage/directory/checksummed_text.h"
#include "storage/io/file_system.h"
#include "storage/io/format_version.h"

namespace segue::storage {

namespace {

constexpr std::uint32_t kIdentityVersion = 2;
constexpr std::size_t kMaxIdentityBytes = 64u << 10;
constexpr std::string_view kIdentityName = "/identity";
constexpr std::string_view kTemporaryName = "/identity.new";
constexpr std::string_view kLockFile = "/node.lock";
constexpr std::chrono::milliseconds kLockRetryInterval{20};

Status refuse(std::string text) {
  return Status(Code::kInvalidConfig, std::move(text));
}

std::string format_identity(const Identity& identity) {
  return with_checksum(fmt::format(
      "segue-identity {}\ncluster: {}\nnode: {}\nshards: {}\ncatalog: {}\n", kIdentityVersion,
      identity.cluster, identity.node_id, identity.shard_count, identity.catalog_id));
}

Result<Identity> parse_identity(const std::string& path, std::string_view text) {
  const Status corrupt(
      Code::kCorruption,
      path +
          ": is damaged: it fails its checksum. Another node's identity file shows the "
          "format");
  const auto lines = checked_lines(text);
  if (!lines) return corrupt;
  std::string_view rest = *lines;
  const std::optional<std::uint32_t> version =
      take_number_line<std::uint32_t>(rest, "segue-identity ");
  if (!version) return corrupt;
  SEGUE_RETURN_IF_ERROR(check_format_version(path, *version, kIdentityVersion));
  const auto cluster = take_line(rest, "cluster: ");
  const auto node = take_line(rest, "node: ");
  const auto shards = take_number_line<std::uint32_t>(rest, "shards: ");
  const auto catalog_id = take_number_line<std::uint64_t>(rest, "catalog: ");
  if (!cluster || !node || !shards || !catalog_id || !rest.empty()) return corrupt;
  return Identity{std::string(*cluster), std::string(*node), *shards, *catalog_id};
}

Result<Identity> read_identity_file(FileSystem& files, const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(text, read_start(files, path, kMaxIdentityBytes));
  return parse_identity(path, text);
}

/// Replaces the identity file atomically and durably.
Status write_identity(FileSystem& files, const std::string& directory, const Identity& identity) {
  return replace_file(files, directory + std::string(kIdentityName), format_identity(identity));
}

std::string name_of(const Identity& identity) {
  if (identity == Identity::of_embedded_queue()) return "an embedded queue";
  return fmt::format("node '{}' of cluster '{}'", identity.node_id, identity.cluster);
}

Status compare(const std::string& path, const Identity& found, const Identity& expected) {
  if (found == expected) return Status::ok();
  const Identity embedded = Identity::of_embedded_queue();
  if (found == embedded || expected == embedded) {
    return refuse(fmt::format("{}: the directory belongs to {}, not to {}. Use another directory",
                              path, name_of(found), name_of(expected)));
  }
  if (found.cluster != expected.cluster) {
    return refuse(fmt::format(
        "{}: the data directory belongs to cluster '{}', but the configuration specifies '{}'. "
        "Correct the cluster name or point data_dir to another directory",
        path, found.cluster, expected.cluster));
  }
  if (found.node_id == expected.node_id) return Status::ok();
  return refuse(
      fmt::format("{0}: the data directory belongs to node '{1}', but this node is '{2}'. Start "
                  "it with --id {1} or point data_dir to its own directory",
                  path, found.node_id, expected.node_id));
}

Status check_expected(const Identity& expected) {
  const auto one_line = [](const std::string& text) {
    return !text.empty() && text.size() <= 1024 && text.find('\n') == std::string::npos;
  };
  if (one_line(expected.cluster) && one_line(expected.node_id)) return Status::ok();
  return refuse(
      "the cluster name and node id must be 1 to 1024 bytes long and contain no line break");
}

/// Returns an error unless the directory is empty, apart from `lost+found`, `damaged` and the files
/// that an interrupted first startup can leave.
Status check_empty(const std::string& path, const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    if (name == kLockFile.substr(1) || name == kTemporaryName.substr(1) || name == "lost+found" ||
        name == kDamagedDirectoryName) {
      continue;
    }
    return refuse(
        fmt::format("{}: has no file 'identity' but is not empty ('{}'): use an empty directory, "
                    "or restore the identity file",
                    path, name));
  }
  return Status::ok();
}

/// Checks that the data directory belongs to this node, by comparing its `identity` file with
/// `expected`. Returns the stored identity, or nullopt for an empty directory.
Result<std::optional<Identity>> verify_owner(FileSystem& files, const std::string& path,
                                             const Identity& expected) {
  SEGUE_ASSIGN_OR_RETURN(names, files.list(path));
  if (std::find(names.begin(), names.end(), kIdentityName.substr(1)) == names.end()) {
    SEGUE_RETURN_IF_ERROR(check_empty(path, names));
    return std::optional<Identity>();
  }
  const std::string identity_path = path + std::string(kIdentityName);
  SEGUE_ASSIGN_OR_RETURN(found, read_identity_file(files, identity_path));
  SEGUE_RETURN_IF_ERROR(compare(identity_path, found, expected));
  return std::optional<Identity>(std::move(found));
}

Status make_durable(FileSystem& files, const std::string& path) {
  // A new directory survives a crash only after its parent directory is synced.
  std::vector<std::string> parents;
  for (std::string at = path; !files.exists(at); at = parent_of(at))
    parents.push_back(parent_of(at));
  SEGUE_RETURN_IF_ERROR(files.make_directories(path));
  for (const std::string& parent : parents) SEGUE_RETURN_IF_ERROR(files.sync_directory(parent));
  return Status::ok();
}

Result<std::unique_ptr<FileLock>> take_lock(FileSystem& files, const std::string& directory,
                                            const std::string& alternative,
                                            std::chrono::milliseconds lock_timeout = {}) {
  const auto deadline = std::chrono::steady_clock::now() + lock_timeout;
  for (;;) {
    auto lock = files.lock(directory + std::string(kLockFile));
    if (lock || lock.status().code() != Code::kResourceLocked) return lock;
    if (std::chrono::steady_clock::now() >= deadline) {
      return refuse(fmt::format(
          "{}: the data directory is in use by another process ({}): stop that process{}",
          directory, lock.status().message(), alternative));
    }
    std::this_thread::sleep_for(kLockRetryInterval);
  }
}

}  // namespace

Result<Identity> DataDirectory::read_identity(FileSystem& files, const std::string& path) {
  return read_identity_file(files, path + std::string(kIdentityName));
}

Result<std::unique_ptr<FileLock>> DataDirectory::lock_existing(FileSystem& files,
                                                               const std::string& path) {
  if (!files.exists(path + std::string(kLockFile))) return std::unique_ptr<FileLock>();
  return take_lock(files, path, "");
}

Result<std::unique_ptr<DataDirectory>> DataDirectory::open(FileSystem& files, std::string path,
                                                           const Identity& expected,
                                                           std::chrono::milliseconds lock_timeout) {
  path = without_slash(std::move(path));
  SEGUE_RETURN_IF_ERROR(check_expected(expected));
  SEGUE_RETURN_IF_ERROR(make_durable(files, path));
  // Check the owner before locking as well as after, to avoid creating a lock file in a directory
  // that belongs to another node or program.
  SEGUE_RETURN_IF_ERROR(verify_owner(files, path, expected).status());
  SEGUE_ASSIGN_OR_RETURN(lock, take_lock(files, path, " or use another directory", lock_timeout));
  SEGUE_ASSIGN_OR_RETURN(existing, verify_owner(files, path, expected));
  if (existing.has_value()) {
    // An earlier process may have been killed before it synced the identity's directory entry.
    SEGUE_RETURN_IF_ERROR(files.sync_directory(path));
  } else {
    SEGUE_RETURN_IF_ERROR(write_identity(files, path, expected));
  }
  return std::unique_ptr<DataDirectory>(new DataDirectory(
      std::move(path), existing.value_or(expected), std::move(lock), !existing.has_value()));
}

Status DataDirectory::set_catalog_id(FileSystem& files, std::uint64_t catalog_id) {
  if (catalog_id == identity_.catalog_id) return {};
  Identity changed = identity_;
  changed.catalog_id = catalog_id;
  return replace_identity(files, std::move(changed));
}

Status DataDirectory::set_shard_count(FileSystem& files, std::uint32_t count) {
  Identity changed = identity_;
  changed.shard_count = count;
  return replace_identity(files, std::move(changed));
}

Status DataDirectory::replace_identity(FileSystem& files, Identity changed) {
  SEGUE_RETURN_IF_ERROR(write_identity(files, path_, changed));
  identity_ = std::move(changed);
  return {};
}

}  // namespace segue::storage
