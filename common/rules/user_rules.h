#pragma once

#include <cstddef>
#include <string>

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// These functions validate a user or permission operation and store the resulting catalog changes
// in `decision`. If any users exist, at least one must be an administrator with a password, so
// that users can always be managed.

/// Maximum number of users in a cluster.
inline constexpr std::size_t kMaxUsers = 10'000;
/// Maximum number of topic permissions per user. Each change of the user compiles all of them.
inline constexpr std::size_t kMaxTopicPermissions = 256;

/// These return PRECONDITION_FAILED if a regular expression does not compile.
Status check_patterns(const v1::PermissionDefinition& permission);
Status check_patterns(const std::string& user, const v1::TopicPermission& topic);

/// Creates or updates a user. Fails with PRECONDITION_FAILED if the name, a tag or a pattern is
/// invalid, a new user has neither a password nor `remove_password`, or no administrator would
/// remain. Fails with RESOURCE_ERROR at a limit, and with NOT_FOUND for an unknown virtual host.
/// The tag "administrator" is added or removed to match the user's `administrator` field.
Status decide_set_user(const CatalogState& state, const v1::UserChange& wanted,
                       CatalogDecision& decision);
/// Deletes a user. Succeeds if it does not exist. Fails with PRECONDITION_FAILED for the last
/// administrator while other users exist.
Status decide_delete_user(const CatalogState& state, const std::string& name,
                          CatalogDecision& decision);
/// Sets a permission. Fails with NOT_FOUND for an unknown user or virtual host, and with
/// PRECONDITION_FAILED for an invalid pattern.
Status decide_set_permission(const CatalogState& state, v1::PermissionDefinition permission,
                             CatalogDecision& decision);
void decide_delete_permission(const CatalogState& state, v1::PermissionKey key,
                              CatalogDecision& decision);

}  // namespace segue
