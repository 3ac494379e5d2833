#pragma once

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// A list of catalog entries, such as a snapshot. The entries stay serialized and are parsed one at
/// a time, because a parsed entry can be 25 times as large. Not thread-safe.
class PackedEntries {
 public:
  struct Iterator {
    std::vector<std::string>::const_iterator position;

    v1::CatalogEntry operator*() const;
    void operator++() { ++position; }
    bool operator==(const Iterator&) const = default;
  };

  PackedEntries() = default;
  PackedEntries(std::initializer_list<v1::CatalogEntry> entries) {
    for (const v1::CatalogEntry& entry : entries) push_back(entry);
  }

  void push_back(const v1::CatalogEntry& entry);

  bool empty() const { return entries_.empty(); }
  std::size_t size() const { return entries_.size(); }
  /// Returns the index of the last entry, or 0 if there is none.
  CatalogIndex last_index() const { return last_index_; }
  Iterator begin() const { return {entries_.begin()}; }
  Iterator end() const { return {entries_.end()}; }
  /// Calls `visit` with each change of each entry, in order.
  template <typename Visit>
  void each_change(const Visit& visit) const {
    for (const v1::CatalogEntry& entry : *this) {
      for (const v1::CatalogChange& change : entry.changes()) visit(change);
    }
  }

 private:
  std::vector<std::string> entries_;
  CatalogIndex last_index_;
};

/// Packs the changes that make up a catalog snapshot into entries of a bounded size.
class SnapshotWriter {
 public:
  /// Each entry carries `index`, and holds at most `changes_each` changes.
  explicit SnapshotWriter(CatalogIndex index, std::size_t changes_each = SIZE_MAX);

  /// Appends an empty change. The pointer is valid until the next call.
  v1::CatalogChange* add();
  /// Returns at least one entry. Call once.
  PackedEntries finish();

 private:
  const std::size_t changes_each_;
  v1::CatalogEntry open_;
  std::uint64_t open_memory_ = 0;
  PackedEntries packed_;
};

}  // namespace segue
