#include "common/catalog/users.h"

#include <algorithm>
#include <cctype>
#include <utility>

#include "common/catalog/user_tags.h"

namespace segue {

namespace {

constexpr std::string_view kUserVariable = "{username}";
constexpr std::string_view kClientIdVariable = "{client_id}";

std::optional<Pattern> compiled(const std::string& expression) {
  if (expression.empty()) return std::nullopt;
  auto pattern = Pattern::compile(expression);
  if (!pattern) return std::nullopt;
  return *std::move(pattern);
}

/// Returns a regular expression that matches `text` literally.
std::string literal_pattern(std::string_view text) {
  std::string pattern;
  for (const char letter : text) {
    if (std::ispunct(static_cast<unsigned char>(letter)) != 0) pattern += '\\';
    pattern += letter;
  }
  return pattern;
}

/// Replaces the variables of a topic permission. Without a client id, {client_id} stays as it is.
std::string expand_variables(std::string_view expression, Users::Right right, std::string_view user,
                             std::string_view vhost, std::string_view client_id) {
  constexpr std::string_view kVhost = "{vhost}";
  constexpr std::string_view kMatchesNothing = "(?!)";
  std::string expanded;
  while (!expression.empty()) {
    const bool is_user = expression.starts_with(kUserVariable);
    if (is_user || expression.starts_with(kVhost)) {
      const std::string_view name = is_user ? user : vhost;
      const bool is_unsafe = right == Users::Right::kRead && has_wildcard_word(name);
      expanded += is_unsafe ? kMatchesNothing : literal_pattern(name);
      expression.remove_prefix((is_user ? kUserVariable : kVhost).size());
    } else if (!client_id.empty() && expression.starts_with(kClientIdVariable)) {
      // An id with a wildcard would reach the topics of all other clients, so it matches nothing.
      const bool is_plain = client_id.find_first_of("*#+") == std::string_view::npos;
      expanded += is_plain ? "(?:" + literal_pattern(client_id) + ")" : kMatchesNothing;
      expression.remove_prefix(kClientIdVariable.size());
    } else {
      expanded += expression.front();
      expression.remove_prefix(1);
    }
  }
  return expanded;
}

}  // namespace

bool has_wildcard_word(std::string_view name) {
  const std::string words = "." + std::string(name) + ".";
  return words.find(".*.") != words.npos || words.find(".#.") != words.npos;
}

Result<Pattern> Users::compile_topic_pattern(std::string_view expression, Right right,
                                             std::string_view user, std::string_view vhost) {
  if (expression.empty()) return Pattern::compile("^$");
  if (expression.size() > Pattern::kMaxBytes) return Pattern::compile(expression);  // fails
  return Pattern::compile(expand_variables(expression, right, user, vhost, ""));
}

v1::PermissionDefinition Users::with_user_name(v1::PermissionDefinition permission) {
  const std::string name = literal_pattern(permission.user());
  for (std::string* pattern :
       {permission.mutable_configure(), permission.mutable_write(), permission.mutable_read()}) {
    // A pattern that has become too long is refused anyway, so stop its growth.
    for (std::size_t at = pattern->find(kUserVariable);
         at != std::string::npos && pattern->size() <= Pattern::kMaxBytes;
         at = pattern->find(kUserVariable, at + name.size()))
      pattern->replace(at, kUserVariable.size(), name);
  }
  return permission;
}

void Users::set(const v1::UserDefinition& user) {
  User& stored = users_[user.name()];
  stored.definition = user;
  stored.hash = std::hash<std::string>()(user.SerializeAsString());
  stored.topics.clear();
  for (const v1::TopicPermission& topic : user.topic_permissions()) {
    const auto pattern = [&](const std::string& expression, Right right) {
      return TopicPattern{
          compile_topic_pattern(expression, right, user.name(), topic.vhost()),
          expression.find(kClientIdVariable) == std::string::npos ? "" : expression};
    };
    stored.topics.emplace(
        std::pair(topic.vhost(), topic.exchange()),
        TopicPatterns{pattern(topic.write(), Right::kWrite), pattern(topic.read(), Right::kRead),
                      !Pattern::matches_everything(topic.write())});
  }
}

void Users::erase(std::string_view name) {
  const auto found = users_.find(name);
  if (found != users_.end()) users_.erase(found);
}

void Users::set(const v1::PermissionDefinition& permission) {
  const auto user = users_.find(permission.user());
  if (user == users_.end()) return;
  const v1::PermissionDefinition expanded = with_user_name(permission);
  user->second.permissions[permission.vhost()] = {
      permission, compiled(expanded.configure()), compiled(expanded.write()),
      compiled(expanded.read()), std::hash<std::string>()(permission.SerializeAsString())};
}

void Users::erase_permission(std::string_view vhost, std::string_view user) {
  const auto found = users_.find(user);
  if (found == users_.end()) return;
  const auto permission = found->second.permissions.find(vhost);
  if (permission != found->second.permissions.end()) found->second.permissions.erase(permission);
}

std::size_t Users::administrators() const {
  return static_cast<std::size_t>(std::count_if(users_.begin(), users_.end(), [](const auto& user) {
    return can_administer(user.second.definition);
  }));
}

const v1::UserDefinition* Users::find(std::string_view name) const {
  const auto found = users_.find(name);
  return found == users_.end() ? nullptr : &found->second.definition;
}

const Users::Permission* Users::permission(std::string_view user, std::string_view vhost) const {
  const auto found = users_.find(user);
  if (found == users_.end()) return nullptr;
  const auto permission = found->second.permissions.find(vhost);
  return permission == found->second.permissions.end() ? nullptr : &permission->second;
}

const v1::PermissionDefinition* Users::find_permission(std::string_view vhost,
                                                       std::string_view user) const {
  const Permission* const found = permission(user, vhost);
  return found == nullptr ? nullptr : &found->definition;
}

std::vector<const v1::UserDefinition*> Users::list(std::string_view after,
                                                   std::size_t limit) const {
  std::vector<const v1::UserDefinition*> listed;
  for (auto at = users_.upper_bound(after); at != users_.end() && listed.size() < limit; ++at) {
    listed.push_back(&at->second.definition);
  }
  return listed;
}

std::vector<const v1::PermissionDefinition*> Users::permissions_of(std::string_view user) const {
  std::vector<const v1::PermissionDefinition*> listed;
  const auto found = users_.find(user);
  if (found == users_.end()) return listed;
  for (const auto& [vhost, permission] : found->second.permissions) {
    listed.push_back(&permission.definition);
  }
  return listed;
}

bool Users::is_administrator(std::string_view user) const {
  const v1::UserDefinition* const found = find(user);
  return found != nullptr && found->administrator();
}

bool Users::may_enter(std::string_view user, std::string_view vhost) const {
  return is_administrator(user) || permission(user, vhost) != nullptr;
}

Pattern::Match Users::match(std::string_view user, std::string_view vhost, Right right,
                            std::string_view name, std::int64_t& work) const {
  if (is_administrator(user)) return Pattern::Match::kYes;
  const Permission* const found = permission(user, vhost);
  if (found == nullptr) return Pattern::Match::kNo;
  const std::optional<Pattern>& pattern = right == Right::kConfigure ? found->configure
                                          : right == Right::kWrite   ? found->write
                                                                     : found->read;
  if (!pattern) return Pattern::Match::kNo;
  Pattern::Work matching;
  const Pattern::Match result = pattern->match(name.substr(0, kMatchedNameBytes), matching);
  work += matching.total;
  return result;
}

std::size_t Users::rights_hash(std::string_view user, std::string_view vhost) const {
  const auto found = users_.find(user);
  if (found == users_.end()) return 0;
  const auto granted = found->second.permissions.find(vhost);
  return found->second.hash ^
         (granted == found->second.permissions.end() ? 0 : granted->second.hash);
}

const Users::TopicPatterns* Users::topic_patterns(const User& user, std::string_view vhost,
                                                  std::string_view exchange) {
  if (user.topics.empty() || user.definition.administrator()) return nullptr;
  const auto found = user.topics.find({std::string(vhost), std::string(exchange)});
  return found == user.topics.end() ? nullptr : &found->second;
}

bool Users::restricts_topics(std::string_view user, std::string_view vhost,
                             std::string_view exchange) const {
  const auto found = users_.find(user);
  if (found == users_.end()) return true;
  const TopicPatterns* const topic = topic_patterns(found->second, vhost, exchange);
  return topic != nullptr && topic->restricts_writing;
}

bool Users::may_use_topic(std::string_view user, std::string_view vhost, Right right,
                          std::string_view exchange, std::string_view key,
                          std::string_view client_id, ClientPatterns& cache,
                          std::int64_t& work) const {
  const auto found = users_.find(user);
  if (found == users_.end()) return false;
  const TopicPatterns* const topic = topic_patterns(found->second, vhost, exchange);
  if (topic == nullptr) return true;
  const TopicPattern& granted = right == Right::kWrite ? topic->write : topic->read;
  // Matching only the start of a longer key could let a forbidden ending pass.
  if (!granted.compiled || key.size() > kMatchedNameBytes) return false;
  const Pattern* pattern = &*granted.compiled;
  if (!client_id.empty() && !granted.per_client.empty()) {
    ClientPattern& own = cache[right == Right::kWrite ? 0 : 1];
    std::string expanded = expand_variables(granted.per_client, right, user, vhost, client_id);
    work += static_cast<std::int64_t>(expanded.size());
    if (expanded.size() > Pattern::kMaxBytes) return false;
    if (expanded != own.expanded) {
      const Result<Pattern> small = Pattern::compile_small(expanded);
      own = {std::move(expanded), small ? std::optional(*small) : std::nullopt};
    }
    if (!own.pattern) return false;
    pattern = &*own.pattern;
  }
  Pattern::Work matching;
  const Pattern::Match result = pattern->match(key, matching);
  work += matching.total;
  return result == Pattern::Match::kYes;
}

}  // namespace segue
