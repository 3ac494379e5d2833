#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/proto_helpers/packed_entries.h"
#include "segue/v1/catalog.pb.h"
#include "storage/io/failed_sync.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// A node's durable copy of the catalog, stored in a SQLite table with one row per object.
/// Each change is committed together with its sequence number, the catalog index, so the file
/// always holds the catalog exactly as of one index.
///
/// Calls block on disk I/O, so use them only at startup or on the background thread. Not
/// thread-safe. Errors are CORRUPTION, NO_SPACE, IO_ERROR, and INVALID_CONFIG for an unsupported
/// format version or an unknown kind of change.
class CatalogDb {
 public:
  using Fatal = std::function<void(const Status&)>;

  /// Opens or creates the file. Every commit is synced. A failed sync calls `fatal`, which
  /// terminates the process by default.
  static Result<std::unique_ptr<CatalogDb>> open(const std::string& path,
                                                 const Fatal& fatal = stop_after_failed_sync);
  /// Opens a read-only, in-memory database from `bytes` (see read_catalog_image()) and runs a full
  /// integrity check. Returns CORRUPTION if the database is damaged or has no tables.
  static Result<std::unique_ptr<CatalogDb>> open_image(const std::string& path,
                                                       std::string_view bytes);
  /// Reads the catalog at `path` as load() does, but never modifies a file. To save memory, may
  /// omit exchanges, bindings, policies and the arguments of queues. Returns no entries if the file
  /// is missing or has no tables yet.
  static Result<PackedEntries> peek(FileSystem& files, const std::string& path);
  virtual ~CatalogDb() = default;

  /// Returns a snapshot of the entire catalog. Its index is the last applied one, or 0 for an empty
  /// catalog.
  virtual Result<PackedEntries> load() = 0;
  /// Applies `entries` in one atomic transaction, skipping any that were already applied.
  virtual Status apply(std::span<const v1::CatalogEntry> entries) = 0;
  /// Replaces the contents with `snapshot` in one transaction.
  virtual Status replace_all(const PackedEntries& snapshot, CatalogIndex index) = 0;
  /// Returns the index of the last applied entry.
  virtual CatalogIndex applied() const = 0;
};

/// Copies a catalog, as of its last commit, to the new file `to`. The source may be in use. Does
/// not sync the copy.
Status copy_catalog(const std::string& from, const std::string& to);

}  // namespace segue::storage
