#pragma once

#include <cstddef>

#include "common/base/status.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Maximum number of values in one object's arguments, including those in tables and arrays.
inline constexpr std::size_t kMaxArgumentValues = 1024;

/// Checks that there is room for the queue, exchange or binding that `change` creates or updates
/// for `operation`. Accepts all other changes, so an existing object can always be redeclared and
/// deleted.
///
/// Returns PRECONDITION_FAILED for more than kMaxArgumentValues, and RESOURCE_ERROR if the virtual
/// host has reached one of its limits or its share of memory (docs/decisions/0049).
Status check_quotas(const CatalogState& state, const v1::CatalogOperation& operation,
                    const v1::CatalogChange& change);

}  // namespace segue
