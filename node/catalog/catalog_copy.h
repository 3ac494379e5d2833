#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "common/catalog/catalog_state.h"
#include "common/catalog/membership.h"
#include "node/catalog/catalog_feed.h"
#include "node/catalog/catalog_file.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// A node's copy of the catalog. Applies each committed entry in memory, then passes it to
/// catalog.db and to the followers. Does not know who leads. Reactor thread only.
class CatalogCopy {
 public:
  /// Calls `on_saved` after each write to catalog.db. The references must outlive this object.
  CatalogCopy(storage::DiskDataCenter& disk, PeerOutput& output, Logger& log,
              std::function<void()> on_saved)
      : disk_(disk), log_(log), on_saved_(std::move(on_saved)), feed_({}, state_, output) {}

  /// Restores the catalog from `db` and the `replayed` entries of the WAL, which ends at `log_end`.
  /// Returns CORRUPTION if entries are missing. The other functions require a successful load().
  Status load(std::unique_ptr<storage::CatalogDb> db, const PackedEntries& replayed,
              LogIndex log_end);

  /// Change the state only through apply() and reset(), or catalog.db and the followers miss it.
  CatalogState& state() { return state_; }
  const CatalogState& state() const { return state_; }
  CatalogFeed& feed() { return feed_; }
  const CatalogFeed& feed() const { return feed_; }
  CatalogFile& file() { return *file_; }
  bool is_saved() const { return !file_->is_dirty(); }
  /// Returns the last index that is in catalog.db.
  CatalogIndex saved_index() const { return saved_index_; }
  /// Returns the last entry that this node has logged in its WAL, as a standalone leader.
  LogIndex log_end() const { return log_end_; }
  void set_log_end(LogIndex end) { log_end_ = end; }

  /// Applies a committed entry. Returns false and changes nothing if the entry does not directly
  /// follow the last one applied.
  bool apply(const v1::CatalogEntry& entry);
  /// Replaces the entire catalog with `snapshot`.
  void reset(CatalogState snapshot);
  /// Gives each member its endpoint in `configured`, or none. Call it on a restored catalog, whose
  /// endpoints may be those of a cluster that is still running. Leaves the index unchanged.
  void replace_endpoints(EndpointMap configured);
  /// Does the same to an entry from the restored log, if replace_endpoints() has been called.
  void replace_endpoints_in(v1::CatalogEntry& entry) const;
  /// Lets the WAL delete the entries that are in catalog.db.
  void release_log();

 private:
  storage::DiskDataCenter& disk_;
  Logger& log_;
  const std::function<void()> on_saved_;
  CatalogState state_;
  CatalogFeed feed_;
  std::optional<CatalogFile> file_;
  CatalogIndex saved_index_;
  LogIndex log_end_;
  std::optional<EndpointMap> own_endpoints_;  // see replace_endpoints()
};

}  // namespace segue::node
