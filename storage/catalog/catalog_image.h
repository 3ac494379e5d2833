#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A SQLite database merged with its `-wal` file in memory. Opening the files with SQLite would
/// modify them, which `segue check` must not do.
struct CatalogImage {
  std::string bytes;  // the database file's contents, with the `-wal` file's commits applied
  std::uint64_t bytes_read = 0;
  /// Offset of an incomplete last transaction in the `-wal` file, if any.
  std::optional<std::uint64_t> torn_at;
};

/// Specifies how to handle a synced transaction that is corrupt in the `-wal` file.
enum class DamagedCatalogLog { kRefuse, kTreatAsEnd };

/// Reads the SQLite database at `path` and its `-wal` file into memory. Returns CORRUPTION if a
/// synced transaction in the `-wal` file is corrupt. If `damaged` is kTreatAsEnd, drops that
/// transaction and all later ones instead of failing.
Result<CatalogImage> read_catalog_image(FileSystem& files, const std::string& path,
                                        DamagedCatalogLog damaged = DamagedCatalogLog::kRefuse);

}  // namespace segue::storage
