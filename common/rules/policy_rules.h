#pragma once

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// The policy operations of CatalogRules.

/// Creates or replaces a policy. Fails like check_policy(), or with RESOURCE_ERROR at kMaxPolicies.
void decide_set_policy(const CatalogState& state, v1::PolicyDefinition policy,
                       CatalogDecision& decision);
/// Deletes a policy. Succeeds if it does not exist.
void decide_delete_policy(const CatalogState& state, v1::PolicyKey key, CatalogDecision& decision);

}  // namespace segue
