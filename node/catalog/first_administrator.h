#pragma once

#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "node/catalog/definitions_at_start.h"

namespace segue::node {

/// Returns a document that creates the administrator SEGUE_ADMIN_USER ("admin" by default) in a
/// cluster without users. The password comes from SEGUE_ADMIN_PASSWORD_FILE or, failing that,
/// SEGUE_ADMIN_PASSWORD. Returns no document if neither is set, and INVALID_CONFIG if the password
/// is unreadable or invalid.
Result<std::vector<DefinitionsDocument>> first_administrator(const EnvironmentLookup& environment);

}  // namespace segue::node
