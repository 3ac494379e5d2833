#pragma once

#include <cstddef>
#include <string>

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// What operations on users and their permissions come to (CatalogRules). As long as there is a user
// there is an administrator: nobody could do anything about users else.

/// The most that a catalog takes.
inline constexpr std::size_t kMaxUsers = 10'000;

/// Makes or changes one. PRECONDITION_FAILED when the name makes no sense, a new one has no
/// password, or there would be no administrator; RESOURCE_ERROR when there are too many.
void decide_set_user(const CatalogState& state, const v1::UserChange& wanted,
                     CatalogDecision& decision);
/// One that is not there is deleted already. PRECONDITION_FAILED for the last administrator, unless
/// it is the last user.
void decide_delete_user(const CatalogState& state, const std::string& name,
                        CatalogDecision& decision);
/// NOT_FOUND without such a user or virtual host; PRECONDITION_FAILED names the pattern that is
/// wrong.
void decide_set_permission(const CatalogState& state, v1::PermissionDefinition permission,
                           CatalogDecision& decision);
void decide_delete_permission(const CatalogState& state, v1::PermissionKey key,
                              CatalogDecision& decision);

}  // namespace segue
