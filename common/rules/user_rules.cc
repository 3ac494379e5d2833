#include "common/rules/user_rules.h"

#include <fmt/core.h>
#include <algorithm>
#include <utility>

#include "common/catalog/limits.h"
#include "common/catalog/password.h"
#include "common/catalog/user_tags.h"
#include "common/rules/catalog_checks.h"
#include "common/text/pattern.h"

namespace segue {
namespace {

Status user_error(std::string text) {
  return Status(Code::kPreconditionFailed, std::move(text));
}

bool has_other_administrator(const CatalogState& state, const v1::UserDefinition& user) {
  return state.users().administrators() > (user.administrator() ? 1U : 0U);
}

Status check_new_user(const CatalogState& state, const v1::UserDefinition& user) {
  SEGUE_RETURN_IF_ERROR(check_name("user", user.name()));
  if (user.password_hash().empty()) {
    return user_error(
        fmt::format("user {} is new, and needs a password", quoted_name(user.name())));
  }
  if (state.users().count() < kMaxUsers) return {};
  return Status(
      Code::kResourceError,
      fmt::format("the cluster has {} users, which is the maximum; delete some first", kMaxUsers));
}

Status check_tags(const std::string& user, const std::vector<std::string>& tags) {
  const std::size_t count = tags.size() - std::ranges::count(tags, kAdministratorTag);
  if (count > kMaxUserTags) {
    return user_error(fmt::format("user {} has {} tags; the limit is {}", quoted_name(user), count,
                                  kMaxUserTags));
  }
  for (const std::string& tag : tags) {
    if (!tag.empty() && tag.size() <= kMaxUserTagBytes) continue;
    return user_error(fmt::format("the tag {} of user {} has {} bytes; it must have 1 to {}",
                                  quoted_name(tag), quoted_name(user), tag.size(),
                                  kMaxUserTagBytes));
  }
  return {};
}

Status check_pattern(const char* which, const std::string& user, const std::string& expression) {
  const auto pattern = Pattern::compile(expression);
  if (pattern) return {};
  return user_error(fmt::format("the {} pattern {} for user {}: {}", which, quoted_name(expression),
                                quoted_name(user), pattern.status().message()));
}

}  // namespace

Status decide_set_user(const CatalogState& state, const v1::UserChange& wanted,
                       CatalogDecision& decision) {
  decision.entity = wanted.name();
  const v1::UserDefinition* const current = state.users().find(wanted.name());
  if (!wanted.expected_password_hash().empty() &&
      (current == nullptr || current->password_hash() != wanted.expected_password_hash())) {
    return user_error(fmt::format("user {} was deleted or given another password in the meantime",
                                  quoted_name(wanted.name())));
  }
  v1::UserDefinition user;
  if (current != nullptr) user = *current;
  user.set_name(wanted.name());
  if (!wanted.password_hash().empty()) user.set_password_hash(wanted.password_hash());
  if (wanted.has_administrator()) user.set_administrator(wanted.administrator());
  if (wanted.has_tags()) *user.mutable_tags() = wanted.tags().tags();
  apply_limits(wanted, user);
  const std::vector<std::string> tags = user_tags(user);
  user.mutable_tags()->Assign(tags.begin(), tags.end());
  SEGUE_RETURN_IF_ERROR(check_tags(user.name(), tags));
  if (current == nullptr) SEGUE_RETURN_IF_ERROR(check_new_user(state, user));
  SEGUE_RETURN_IF_ERROR(check_password_hash(user.password_hash()));
  if (!user.administrator() &&
      !has_other_administrator(state, current == nullptr ? user : *current)) {
    return user_error(
        current == nullptr
            ? fmt::format("user {} cannot be created yet: the first user must be an administrator, "
                          "because it turns on authentication and only administrators can create "
                          "users (segue user create NAME --administrator)",
                          quoted_name(user.name()))
            : fmt::format("user {} is the only administrator; create another administrator first",
                          quoted_name(user.name())));
  }
  const auto is_unchanged = [&](const auto& limit) { return limit.of(*current) == limit.of(user); };
  if (current != nullptr && current->password_hash() == user.password_hash() &&
      current->administrator() == user.administrator() && user_tags(*current) == tags &&
      std::ranges::all_of(kUserLimits, is_unchanged)) {
    return {};
  }
  decision.created = current == nullptr;
  decision.updated = current != nullptr;
  *decision.changes.emplace_back().mutable_user_set() = std::move(user);
  return {};
}

Status decide_delete_user(const CatalogState& state, const std::string& name,
                          CatalogDecision& decision) {
  decision.entity = name;
  const v1::UserDefinition* const user = state.users().find(name);
  if (user == nullptr) return {};
  if (state.users().count() > 1 && !has_other_administrator(state, *user)) {
    return user_error(
        fmt::format("user {} is the only administrator; create another administrator "
                    "first, or delete the other users",
                    quoted_name(name)));
  }
  for (const v1::PermissionDefinition* permission : state.users().permissions_of(name)) {
    v1::PermissionKey& key = *decision.changes.emplace_back().mutable_permission_deleted();
    key.set_vhost(permission->vhost());
    key.set_user(name);
  }
  decision.changes.emplace_back().set_user_deleted(name);
  return {};
}

Status decide_set_permission(const CatalogState& state, v1::PermissionDefinition permission,
                             CatalogDecision& decision) {
  if (permission.vhost().empty()) permission.set_vhost(std::string(kDefaultVhost));
  decision.entity = permission.user();
  if (state.find_vhost(permission.vhost()) == nullptr) return no_such_vhost(permission.vhost());
  if (state.users().find(permission.user()) == nullptr) {
    return Status(Code::kNotFound,
                  fmt::format("there is no user {}; create it first (segue user create)",
                              quoted_name(permission.user())));
  }
  for (const auto& [which, expression] :
       {std::pair("configure", &permission.configure()), std::pair("write", &permission.write()),
        std::pair("read", &permission.read())}) {
    SEGUE_RETURN_IF_ERROR(check_pattern(which, permission.user(), *expression));
  }
  const v1::PermissionDefinition* const current =
      state.users().find_permission(permission.vhost(), permission.user());
  if (current != nullptr && current->SerializeAsString() == permission.SerializeAsString()) {
    return {};
  }
  decision.created = current == nullptr;
  decision.updated = current != nullptr;
  *decision.changes.emplace_back().mutable_permission_set() = std::move(permission);
  return {};
}

void decide_delete_permission(const CatalogState& state, v1::PermissionKey key,
                              CatalogDecision& decision) {
  if (key.vhost().empty()) key.set_vhost(std::string(kDefaultVhost));
  decision.entity = key.user();
  if (state.users().find_permission(key.vhost(), key.user()) == nullptr) return;
  *decision.changes.emplace_back().mutable_permission_deleted() = std::move(key);
}

}  // namespace segue
