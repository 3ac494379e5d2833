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
  std::string bytes;  // a self-contained database file
  std::uint64_t bytes_read = 0;
  /// Offset of an incomplete last transaction in the `-wal` file, if any.
  std::optional<std::uint64_t> torn_at;
};

/// Specifies how to handle a synced transaction that is corrupt in the `-wal` file.
enum class DamagedCatalogLog { kRefuse, kTreatAsEnd };

/// Reads `path` and its `-wal` file entirely into memory. If a synced transaction in the `-wal`
/// file is corrupt, returns CORRUPTION with the file and offset. With kTreatAsEnd, ignores that
/// transaction and all later ones instead, as SQLite does.
Result<CatalogImage> read_catalog_image(FileSystem& files, const std::string& path,
                                        DamagedCatalogLog damaged = DamagedCatalogLog::kRefuse);

}  // namespace segue::storage
