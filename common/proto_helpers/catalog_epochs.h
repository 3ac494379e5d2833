#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/ids.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

namespace v1 {
class CatalogFeed;
}  // namespace v1

/// Records which run of the catalog leader (epoch) wrote each catalog entry. A leader that is
/// restored from an old copy repeats indexes, but never an epoch. Two catalogs with the same epoch
/// at an index are therefore equal up to that index. Not thread-safe.
class CatalogEpochs {
 public:
  /// Older epochs are forgotten, and their entries then have an unknown epoch.
  static constexpr std::size_t kMaxEpochs = 4096;

  /// Requires that `epoch` starts after all earlier ones.
  void add(const v1::CatalogEpoch& epoch);
  const std::vector<v1::CatalogEpoch>& all() const { return epochs_; }
  /// Returns the id of the epoch that contains entry `index`. Returns 0 if it is unknown, because
  /// an older version of Segue wrote or copied the entry. An unknown epoch matches every other.
  std::uint64_t at(CatalogIndex index) const;
  /// Returns true if the start of an epoch skipped this queue id.
  bool skipped(QueueId queue) const;

  /// Adds the epoch that contains entry `from`, and all later ones, to `feed`.
  void describe(CatalogIndex from, v1::CatalogFeed& feed) const;
  /// Returns true if the sender of `feed` and this catalog, which ends at `end`, differ in an entry
  /// that both have.
  bool diverge_from(const v1::CatalogFeed& feed, CatalogIndex end) const;

 private:
  std::vector<v1::CatalogEpoch> epochs_;
};

}  // namespace segue
