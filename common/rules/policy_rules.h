#pragma once

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// These functions validate a policy operation and store the resulting catalog changes, or an error,
// in `decision`.

/// Creates or replaces a policy. Fails with PRECONDITION_FAILED if the policy is invalid, and with
/// RESOURCE_ERROR if the cluster would exceed kMaxPolicies.
void decide_set_policy(const CatalogState& state, v1::PolicyDefinition policy,
                       CatalogDecision& decision);
/// Deletes a policy. Succeeds if it does not exist.
void decide_delete_policy(const CatalogState& state, v1::PolicyKey key, CatalogDecision& decision);

}  // namespace segue
