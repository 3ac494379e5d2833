#include "router/session/principal.h"

#include <algorithm>

#include "common/catalog/user_tags.h"
#include "common/names/mqtt_names.h"

namespace segue::router {

namespace {

// The work of testing one scope.
constexpr std::int64_t kScopeWork = 5;

}  // namespace

bool ScopePattern::matches(std::string_view name, std::string_view vhost) const {
  std::string expanded;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    std::string_view part = parts[i];
    if (part.find(kVhostMark) != std::string_view::npos) {
      expanded.clear();
      for (const char letter : part) {
        if (letter == kVhostMark) {
          expanded += vhost;
        } else {
          expanded += letter;
        }
      }
      part = expanded;
    }
    if (i + 1 == parts.size()) return i == 0 ? name == part : name.ends_with(part);
    // Taking the first occurrence leaves the most for the later parts, so no backtracking is
    // needed.
    const std::size_t at = i == 0 ? (name.starts_with(part) ? 0 : name.npos) : name.find(part);
    if (at == name.npos) return false;
    name.remove_prefix(at + part.size());
  }
  return false;
}

bool ScopePattern::inserts_wildcard(std::string_view vhost) const {
  const auto has_vhost = [](const std::string& part) { return part.find(kVhostMark) != part.npos; };
  return has_wildcard_claim || (std::ranges::any_of(parts, has_vhost) && has_wildcard_word(vhost));
}

template <typename Accepts>
bool Rights::has_scope(std::string_view vhost, const Accepts& accepts) const {
  return std::ranges::any_of(principal_.token->scopes, [&](const TokenGrant::Scope& scope) {
    spend(kScopeWork);
    return scope.vhost.matches(vhost, vhost) && accepts(scope);
  });
}

const v1::UserDefinition* Rights::account() const {
  return principal_.token != nullptr ? &principal_.token->account : users_.find(name());
}

bool Rights::has_role(std::string_view role) const {
  const v1::UserDefinition* const user = account();
  return user != nullptr ? segue::has_role(*user, role)
                         : is_anonymous() && role != kImpersonatorTag;
}

bool Rights::may_use_internal(std::string_view queue) const {
  return dialect().uses_internal_queues && is_internal_queue(queue);
}

bool Rights::may_enter(std::string_view vhost) const {
  if (principal_.token == nullptr) return is_anonymous() || users_.may_enter(name(), vhost);
  return has_scope(vhost, [](const auto&) { return true; });
}

bool Rights::has_any_pattern(std::string_view vhost) const {
  if (principal_.token != nullptr) return may_enter(vhost);
  const v1::PermissionDefinition* const permission = users_.find_permission(vhost, name());
  return permission != nullptr && !(permission->configure().empty() &&
                                    permission->write().empty() && permission->read().empty());
}

std::vector<std::string> Rights::list(std::string_view vhost, std::string_view object) const {
  if (!may_enter(vhost)) return {};
  std::vector<std::string> rights = {"access"};
  const v1::PermissionDefinition* const granted = users_.find_permission(vhost, name());
  const auto add = [&](const char* title, Right right, const std::string& pattern) {
    const auto grants = [&](const TokenGrant::Scope& scope) { return scope.right == right; };
    // RabbitMQ's users write "^$" for no object.
    if (!object.empty()    ? may(vhost, right, object)
        : principal_.token ? has_scope(vhost, grants)
                           : has_role(kAdministratorTag) || !(pattern.empty() || pattern == "^$"))
      rights.emplace_back(title);
  };
  const auto& patterns = granted ? *granted : v1::PermissionDefinition::default_instance();
  add("configure", Right::kConfigure, patterns.configure());
  add("write", Right::kWrite, patterns.write());
  add("read", Right::kRead, patterns.read());
  return rights;
}

Pattern::Match Rights::match(std::string_view vhost, Right right, std::string_view object) const {
  if (is_anonymous()) return Pattern::Match::kYes;
  if (is_internal_queue(object) && !has_role(kAdministratorTag)) return Pattern::Match::kNo;
  const Pattern::Match result = match_name(vhost, right, object);
  if (result != Pattern::Match::kNo || !dialect().accepts_qos0_permissions ||
      !is_mqtt_session_queue(object))
    return result;
  return match_name(vhost, right, std::string(object.substr(0, object.size() - 1)) + '0');
}

Pattern::Match Rights::match_name(std::string_view vhost, Right right,
                                  std::string_view object) const {
  if (principal_.token == nullptr) {
    std::int64_t work = 0;
    const Pattern::Match result = users_.match(name(), vhost, right, object, work);
    spend(work);
    return result;
  }
  const bool found = object.size() <= Users::kMatchedNameBytes &&
                     has_scope(vhost, [&](const TokenGrant::Scope& scope) {
                       return scope.right == right && scope.name.matches(object, vhost);
                     });
  return found ? Pattern::Match::kYes : Pattern::Match::kNo;
}

bool Rights::may_use_topic(std::string_view vhost, Right right, std::string_view exchange,
                           std::string_view key) const {
  if (principal_.token == nullptr) {
    std::int64_t work = 0;
    const bool allowed = is_anonymous() || users_.may_use_topic(name(), vhost, right, exchange, key,
                                                                principal_.client_id,
                                                                principal_.client_patterns, work);
    spend(work);
    return allowed;
  }
  return key.size() <= Users::kMatchedNameBytes &&
         has_scope(vhost, [&](const TokenGrant::Scope& scope) {
           return scope.right == right && scope.routing_key &&
                  scope.name.matches(exchange, vhost) && scope.routing_key->matches(key, vhost) &&
                  (right != Right::kRead || !scope.routing_key->inserts_wildcard(vhost));
         });
}

bool Rights::restricts_topics(std::string_view vhost, std::string_view exchange) const {
  if (principal_.token == nullptr)
    return !is_anonymous() && users_.restricts_topics(name(), vhost, exchange);
  return !has_scope(vhost, [&](const TokenGrant::Scope& scope) {
    return scope.right == Right::kWrite && scope.name.matches(exchange, vhost) &&
           scope.routing_key && scope.routing_key->parts.size() > 1 &&
           std::ranges::all_of(scope.routing_key->parts, &std::string::empty);
  });
}

}  // namespace segue::router
