#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "storage/backup/backup_manifest.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Called after each copied chunk. Return false to abort the backup or restore.
using BackupProgress = std::function<bool(std::uint64_t copied_bytes, std::uint64_t total_bytes)>;

/// Copies a stopped node's data directory to `target`, which must be empty or not exist. Locks the
/// directory during the copy, and writes the manifest last, with `id` as its BackupManifest::id. A
/// failure removes the partial copy.
///
/// Returns INVALID_CONFIG if `directory` is in use or is not a data directory, or if `target` is
/// not empty. Returns NO_SPACE before writing anything if the backup will not fit.
Result<BackupManifest> back_up(FileSystem& files, const Clock& clock, const std::string& directory,
                               const std::string& target, std::uint64_t id,
                               const BackupProgress& progress);

/// Restores the backup in `source` to `directory`, which must be empty or not exist. Verifies each
/// file against the manifest. Writes the `identity` file last: a node needs that file to start, so
/// a partial restore is never used. Adds the file kRestoredMarkerName. A failure removes the
/// partial copy.
///
/// Returns CORRUPTION, naming the damaged or missing file, or the same errors as back_up().
Result<BackupManifest> restore(FileSystem& files, const std::string& source,
                               const std::string& directory, const BackupProgress& progress);

}  // namespace segue::storage
