#pragma once

#include <climits>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <initializer_list>
#include <memory>

#include "common/base/ids.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// A list of catalog entries, such as a snapshot. A parsed entry can be 25 times as large as a
/// serialized one, so each entry is built only when it is read. The changes of a snapshot all have
/// the same index, and are read as entries of a bounded size. Not thread-safe.
class PackedEntries {
 public:
  struct Iterator {
    const PackedEntries* list;
    std::size_t position;
    std::size_t next = 0;

    /// Must be called before each increment.
    v1::CatalogEntry operator*() { return list->read(next = position); }
    void operator++() { position = next; }
    bool operator==(const Iterator& other) const { return position == other.position; }
  };

  PackedEntries() = default;
  /// Starts a snapshot at `index`, whose entries have at most `changes_each` changes.
  explicit PackedEntries(CatalogIndex index, int changes_each = INT_MAX);
  PackedEntries(std::initializer_list<v1::CatalogEntry> entries) {
    for (const v1::CatalogEntry& entry : entries) push_back(entry);
  }

  void push_back(const v1::CatalogEntry& entry);
  /// Appends a serialized copy of `change` to a snapshot.
  void pack(v1::CatalogChange change);
  /// Appends a change whose `field` is `*object` to a snapshot. The object must never change.
  template <typename Object>
  void share(Object* (v1::CatalogChange::*field)(),
             std::shared_ptr<const std::type_identity_t<Object>> object) {
    items_.push_back({last_index_, [field, object](v1::CatalogEntry& to) {
                        *(to.add_changes()->*field)() = *object;
                      }});
  }
  /// Like share(), but copies `object`.
  template <typename Object>
  void add(Object* (v1::CatalogChange::*field)(), const Object& object) {
    share(field, std::make_shared<Object>(object));
  }
  /// Removes and returns the first entry. Requires that there is one.
  v1::CatalogEntry pop_front();

  bool empty() const { return items_.empty(); }
  /// Returns the index of the last entry, or 0 if there is none.
  CatalogIndex last_index() const { return last_index_; }
  Iterator begin() const { return {this, 0}; }
  Iterator end() const { return {this, items_.size()}; }
  /// Calls `visit` with each change of each entry, in order.
  template <typename Visit>
  void each_change(const Visit& visit) const {
    for (const v1::CatalogEntry& entry : *this) {
      for (const v1::CatalogChange& change : entry.changes()) visit(change);
    }
  }

 private:
  struct Item {
    CatalogIndex index;
    std::function<void(v1::CatalogEntry&)> add_changes;
  };

  /// Builds the entry that starts at `position`, and advances `position` to the next entry.
  v1::CatalogEntry read(std::size_t& position) const;

  std::deque<Item> items_;
  CatalogIndex last_index_;
  int changes_each_ = INT_MAX;
};

}  // namespace segue
