#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Maximum number of values in one object's arguments, including those in tables and arrays.
inline constexpr std::size_t kMaxArgumentValues = 1024;

/// Maximum number of queues and partitions in a cluster.
inline constexpr std::uint32_t kMaxClusterQueues = 1'000'000;

/// The limits of the whole catalog, which its leader supplies.
struct CatalogLimits {
  /// Queues and partitions together.
  std::uint32_t max_queues = UINT32_MAX;
  /// See catalog_memory_limit(). 0 means unlimited.
  std::uint64_t memory_bytes = 0;
  /// If not empty, names a process whose measured memory leaves no room for a larger catalog.
  std::string memory_shortage = {};
};

/// Checks that there is room for what `change` adds to the catalog, whatever its kind. Refuses only
/// growth, so an object can always be redeclared, shrunk and deleted. Also accepts every step of a
/// resize except for a split, a pause, and changes to the cluster's structure.
///
/// Returns PRECONDITION_FAILED for more than kMaxArgumentValues, and RESOURCE_ERROR if the cluster
/// or the virtual host has reached a limit or its share of memory (docs/decisions/0076).
/// Also returns RESOURCE_ERROR if the bindings of an MQTT session's queue would take too much.
Status check_quotas(const CatalogState& state, const CatalogLimits& limits,
                    const v1::CatalogOperation& operation, const v1::CatalogChange& change);

/// Returns true if check_quotas() will soon refuse growth, for lack of memory or at the limit on
/// queues. `has_little_memory` is true if a process's measured memory is close to a shortage.
bool is_nearly_full(const CatalogState& state, const CatalogLimits& limits, bool has_little_memory);

}  // namespace segue
