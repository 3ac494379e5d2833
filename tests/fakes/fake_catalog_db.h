#pragma once

#include <span>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "storage/catalog/catalog_db.h"

namespace segue::storage {

/// An in-memory CatalogDb. Not thread-safe.
class FakeCatalogDb final : public CatalogDb {
 public:
  explicit FakeCatalogDb(CatalogState& state) : state_(state) {}

  /// The status returned by every write. Set it to inject a failure.
  Status result;
  int writes = 0;

  Result<PackedEntries> load() override { return state_.snapshot(); }
  Status apply(std::span<const v1::CatalogEntry> entries) override {
    ++writes;
    SEGUE_RETURN_IF_ERROR(result);
    for (const v1::CatalogEntry& entry : entries) state_.apply(entry);
    return {};
  }
  Status replace_all(const PackedEntries& snapshot, CatalogIndex index) override {
    ++writes;
    SEGUE_RETURN_IF_ERROR(result);
    state_.reset(snapshot, index);
    return {};
  }
  CatalogIndex applied() const override { return state_.index(); }

 private:
  CatalogState& state_;  // simulates the database file; must outlive this object
};

}  // namespace segue::storage
