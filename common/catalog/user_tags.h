#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "segue/v1/types.pb.h"

namespace segue {

/// The tag by which RabbitMQ and its tools recognize an administrator.
inline constexpr std::string_view kAdministratorTag = "administrator";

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
