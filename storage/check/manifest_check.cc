#include "storage/check/manifest_check.h"

#include <fmt/format.h>

#include "storage/backup/backup_manifest.h"

namespace segue::storage {

void check_manifest(FileSystem& files, const std::string& directory, CheckReport& report) {
  const std::string path = directory + "/" + kBackupManifestName;
  if (!files.exists(path)) return;
  report.file();
  const auto manifest = read_backup_manifest(files, directory);
  if (!manifest.is_ok()) return report.problem(path, manifest.status());
  for (const BackupFile& expected : manifest->files) {
    const std::string name = directory + "/" + expected.path;
    if (!files.exists(name)) {
      report.problem(name, "is listed in the manifest but missing; the backup cannot be restored");
      continue;
    }
    const auto found = measure_backup_file(files, directory, expected.path);
    if (!found.is_ok()) {
      report.problem(name, found.status());
    } else if (found->bytes != expected.bytes) {
      report.problem(
          name,
          fmt::format("has {} bytes, but the manifest lists {}; the backup cannot be restored",
                      found->bytes, expected.bytes));
    } else if (found->checksum != expected.checksum) {
      report.problem(name, "fails its checksum in the manifest; the backup cannot be restored");
    }
  }
}

}  // namespace segue::storage
