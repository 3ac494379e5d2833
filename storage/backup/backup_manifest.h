#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "storage/directory/data_directory.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// The manifest's name in a backup.
inline constexpr const char* kBackupManifestName = "manifest";

/// One file listed in a backup manifest.
struct BackupFile {
  std::string path;  // relative to the backup directory
  std::uint64_t bytes = 0;
  std::uint64_t checksum = 0;  // XXH3-64 of the whole file

  bool operator==(const BackupFile&) const = default;
};

/// Lists the files of a backup. It is written last, so its presence proves the backup complete.
struct BackupManifest {
  Identity identity;
  /// A random number that is the same for all nodes that one `segue backup` command copied. 0 if an
  /// older version took part.
  std::uint64_t id = 0;
  std::int64_t taken_ms = 0;  // Unix time of the backup
  bool online = false;        // taken while the node was running
  std::vector<BackupFile> files;

  std::uint64_t bytes() const;
};

/// Serializes a manifest in the text format described in docs/reference/storage-format.md.
std::string format_backup_manifest(const BackupManifest& manifest);
/// Parses untrusted manifest text. Returns CORRUPTION if it is damaged or lists a path outside the
/// backup, and INVALID_CONFIG for a newer format. `path` is used only in error messages.
Result<BackupManifest> parse_backup_manifest(const std::string& path, std::string_view text);

/// Reads an existing file and returns its manifest entry.
Result<BackupFile> measure_backup_file(FileSystem& files, const std::string& directory,
                                       const std::string& path);
/// Writes the manifest into `directory` atomically and durably.
Status write_backup_manifest(FileSystem& files, const std::string& directory,
                             const BackupManifest& manifest);
/// Reads and parses the manifest in `directory`. Returns INVALID_CONFIG if there is none.
Result<BackupManifest> read_backup_manifest(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
