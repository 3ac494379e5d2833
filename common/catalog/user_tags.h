#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "segue/v1/types.pb.h"

namespace segue {

/// The tag by which RabbitMQ and its tools recognize an administrator.
inline constexpr std::string_view kAdministratorTag = "administrator";

// The other tags that grant a role. See docs/reference/semantics/users-and-permissions.md.
inline constexpr std::string_view kManagementTag = "management";
inline constexpr std::string_view kPolicymakerTag = "policymaker";
inline constexpr std::string_view kMonitoringTag = "monitoring";
inline constexpr std::string_view kImpersonatorTag = "impersonator";

/// Returns true if the user has the tag `role`, or one that includes it. Administrators have every
/// role except that of an impersonator. Policymakers and monitoring users are also managers.
inline bool has_role(const v1::UserDefinition& user, std::string_view role) {
  if (role == kAdministratorTag) return user.administrator();
  if (user.administrator() && role != kImpersonatorTag) return true;
  return std::ranges::any_of(user.tags(), [&](const std::string& tag) {
    return tag == role ||
           (role == kManagementTag && (tag == kPolicymakerTag || tag == kMonitoringTag));
  });
}

/// Returns true if the user can manage the cluster: an administrator who has a password.
inline bool can_administer(const v1::UserDefinition& user) {
  return user.administrator() && !user.password_hash().empty();
}

/// The maximum number of tags per user, besides kAdministratorTag, and the maximum size of a tag.
inline constexpr std::size_t kMaxUserTags = 32;
inline constexpr std::size_t kMaxUserTagBytes = 64;

/// Returns the user's tags in order, with kAdministratorTag exactly if the user is an
/// administrator. Use this instead of UserDefinition::tags(), which older versions do not maintain.
inline std::vector<std::string> user_tags(const v1::UserDefinition& user) {
  std::vector<std::string> tags;
  bool pending = user.administrator();
  for (const std::string& tag : user.tags()) {
    if (tag != kAdministratorTag || std::exchange(pending, false)) tags.push_back(tag);
  }
  if (pending) tags.emplace(tags.begin(), kAdministratorTag);
  return tags;
}

}  // namespace segue
