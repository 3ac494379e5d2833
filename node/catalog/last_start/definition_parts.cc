#include "node/catalog/last_start/definition_parts.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string_view>

#include "common/catalog/limits.h"
#include "common/crypto/digest.h"
#include "common/crypto/password.h"

namespace segue::node {
namespace {

// A file's `password_hash` may be a fast one. Its fingerprint is shorter than the hash's own salt,
// which is not stored, so every password matches it and no guess can be tested against it.
constexpr std::size_t kHashFingerprintBytes = 3;

std::uint64_t fingerprint_of(std::string_view text) {
  std::uint64_t number = 0;
  for (const char byte : digest(text, sizeof(number)))
    number = number << 8 | static_cast<unsigned char>(byte);
  return number;
}

template <typename Definition>
DefinitionPart limit_part(const DefinedObject& object, const Limit<Definition>& limit,
                          const Definition& definition) {
  const std::optional<std::uint64_t> value = limit.of(definition);
  return {fingerprint_of(fmt::format("{} of {}", limit.api_name, object.text)),
          value ? std::to_string(*value) : std::string()};
}

DefinitionPart topic_part(const std::string& user, const v1::TopicPermission& topic) {
  return {fingerprint_of(fmt::format("topic permission {}:{}{}:{}{}", user.size(), user,
                                     topic.vhost().size(), topic.vhost(), topic.exchange())),
          canonical_bytes(topic)};
}

/// Returns the part with a user's password and tags.
DefinitionPart account_part(const DefinedObject& object) {
  const v1::UserChange& user = object.operation.set_user();
  std::string password = "plain";
  if (object.is_conditional) {
    password = "omitted";
  } else if (object.password.empty()) {
    password = digest(user.password_hash(), kHashFingerprintBytes);
  }
  return {fingerprint_of(object.text),
          fmt::format("{} {} {}", password, user.administrator(), canonical_bytes(user.tags())),
          object.password};
}

}  // namespace

std::uint64_t DefinitionPart::version(std::uint64_t salt) const {
  const std::string own_salt = fmt::format("{:016x}{:016x}", salt, key);
  const std::string secret = password.empty() ? "" : stretch_password(password, own_salt);
  return fingerprint_of(own_salt + secret + text) | 1;
}

std::vector<DefinitionPart> parts_of(const DefinedObject& object) {
  const v1::CatalogOperation& operation = object.operation;
  std::vector<DefinitionPart> parts;
  if (operation.has_set_user()) {
    parts.push_back(account_part(object));
    v1::UserDefinition limits;
    apply_limits(operation.set_user(), limits);
    for (const auto& limit : kUserLimits) parts.push_back(limit_part(object, limit, limits));
    for (const v1::TopicPermission& topic : operation.set_user().set_topic_permissions())
      parts.push_back(topic_part(operation.set_user().name(), topic));
  } else if (operation.has_declare_vhost()) {
    parts.push_back({fingerprint_of(object.text), "exists"});
    for (const auto& limit : kVhostLimits)
      parts.push_back(limit_part(object, limit, operation.declare_vhost().vhost()));
  } else {
    parts.push_back({fingerprint_of(object.text), canonical_bytes(operation)});
  }
  return parts;
}

bool is_updatable(const DefinedObject& object) {
  const v1::CatalogOperation& operation = object.operation;
  return operation.has_set_user() || operation.has_set_permission() || operation.has_set_policy() ||
         operation.has_declare_vhost();
}

std::vector<v1::AppliedDefinition> unapplied_versions(std::span<const DefinitionPart> parts,
                                                      const CatalogState& catalog) {
  std::vector<v1::AppliedDefinition> versions;
  for (const DefinitionPart& part : parts) {
    const std::uint64_t version = part.version(catalog.position().catalog_id);
    if (version == catalog.applied_version(part.key)) continue;
    versions.emplace_back().set_key(part.key);
    versions.back().set_version(version);
  }
  return versions;
}

DefinedObject update_of(DefinedObject object, std::span<const v1::AppliedDefinition> updated,
                        const CatalogState& catalog) {
  const auto keeps = [&](const DefinitionPart& part) {
    return std::ranges::none_of(updated, [&](const auto& one) { return one.key() == part.key; });
  };
  v1::CatalogOperation& operation = object.operation;
  if (operation.has_set_permission()) {
    // A topic permission that has been applied differs only because someone changed it on purpose.
    std::erase_if(object.restrictions, [&](const v1::TopicPermission& topic) {
      const DefinitionPart part = topic_part(operation.set_permission().user(), topic);
      return unapplied_versions({&part, 1}, catalog).empty();
    });
  } else if (operation.has_declare_vhost()) {
    if (compare(object, catalog).state == Compared::State::kMissing) return object;
    const v1::VhostDefinition& current = *catalog.find_vhost(object.vhost);
    v1::VhostDefinition& wanted = *operation.mutable_declare_vhost()->mutable_vhost();
    wanted.clear_metadata();
    for (const auto& limit : kVhostLimits) {
      if (keeps(limit_part(object, limit, current))) limit.set(wanted, limit.of(current));
    }
  } else if (operation.has_set_user()) {
    v1::UserChange& wanted = *operation.mutable_set_user();
    const v1::UserDefinition* const current = catalog.users().find(wanted.name());
    if (current == nullptr) return object;
    if (keeps(account_part(object))) {
      object.is_conditional = true;  // as if the file omitted the password
      object.password.clear();
      wanted.clear_password_hash();
      wanted.set_administrator(current->administrator());
      *wanted.mutable_tags()->mutable_tags() = current->tags();
    }
    for (std::size_t i = 0; i < kUserLimits.size(); ++i) {
      if (!keeps(limit_part(object, kUserLimits[i], *current))) continue;
      const std::optional<std::uint64_t> limit = kUserLimits[i].of(*current);
      kUserLimitChanges[i].set(wanted, limit ? static_cast<std::int64_t>(*limit) : kRemoveLimit);
    }
    auto& topics = *wanted.mutable_set_topic_permissions();
    const auto is_kept = [&](const auto& topic) { return keeps(topic_part(wanted.name(), topic)); };
    topics.erase(std::remove_if(topics.begin(), topics.end(), is_kept), topics.end());
  }
  return object;
}

}  // namespace segue::node
