#pragma once

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Limits the policies of a virtual host, and with them the cost of matching one name.
inline constexpr Policies::Size kMaxVhostPolicies{.policies = 1000, .steps = 40'000};
/// Limits the policies of all virtual hosts, and with them the memory of the compiled patterns.
inline constexpr Policies::Size kMaxClusterPolicies{.policies = 5000, .steps = 200'000};

v1::PolicyKey policy_key(const v1::PolicyDefinition& policy);

// These functions validate a policy operation and store the resulting catalog changes in
// `decision`.

/// Creates or replaces a policy. Fails with PRECONDITION_FAILED if the policy is invalid, and with
/// RESOURCE_ERROR if it would exceed a limit above.
Status decide_set_policy(const CatalogState& state, v1::PolicyDefinition policy,
                         CatalogDecision& decision);
/// Deletes a policy. Succeeds if it does not exist.
void decide_delete_policy(const CatalogState& state, v1::PolicyKey key, CatalogDecision& decision);

}  // namespace segue
