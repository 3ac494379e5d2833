#pragma once

#include <vector>

#include "common/catalog/catalog_state.h"
#include "node/catalog/catalog_feed.h"
#include "node/catalog/catalog_file.h"

namespace segue::node {

/// A node's copy of the catalog. Applies each committed entry in memory, then passes it to
/// catalog.db and to the followers. Used on the leader and on all other nodes. Reactor thread only.
class CatalogReplica {
 public:
  /// The references must outlive this object.
  CatalogReplica(CatalogState& state, CatalogFile& file, CatalogFeed& feed)
      : state_(state), file_(file), feed_(feed) {}

  const CatalogState& state() const { return state_; }

  /// Applies a committed entry. Returns false and changes nothing if the entry does not directly
  /// follow the last one applied.
  bool apply(const v1::CatalogEntry& entry) {
    if (entry.index() != state_.index().value + 1) return false;
    state_.apply(entry);
    file_.add(entry);
    feed_.on_entry(entry);
    return true;
  }
  /// Replaces the entire catalog with `snapshot`.
  void reset(const PackedEntries& snapshot, CatalogIndex index) {
    state_.reset(snapshot, index);
    file_.replace();
    feed_.on_reset();
  }

 private:
  CatalogState& state_;
  CatalogFile& file_;
  CatalogFeed& feed_;
};

}  // namespace segue::node
