#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/catalog/pattern.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// Returns true if one of the dot-separated words of `name` is `*` or `#`. In a binding key, such a
/// name would match the topics of everyone else.
bool has_wildcard_word(std::string_view name);

/// Stores a catalog's users and their compiled permission patterns. Not thread-safe.
class Users {
 public:
  enum class Right : std::uint8_t { kConfigure, kWrite, kRead };
  /// A client can send longer names, but no queue or exchange has this many bytes.
  static constexpr std::size_t kMatchedNameBytes = 256;

  /// The topic patterns with {client_id} that one session has used last, for writing and reading.
  struct ClientPattern {
    std::string expanded;
    std::optional<Pattern> pattern;
  };
  using ClientPatterns = std::array<ClientPattern, 2>;

  /// Compiles a pattern of a topic permission, after replacing {username} and {vhost}. In the
  /// pattern for reading, a name for which has_wildcard_word() is true matches nothing.
  static Result<Pattern> compile_topic_pattern(std::string_view expression, Right right,
                                               std::string_view user, std::string_view vhost);

  /// Returns the permission with the user's name, as literal text, in place of {username}.
  static v1::PermissionDefinition with_user_name(v1::PermissionDefinition permission);

  /// Adds or replaces a user. A topic pattern that fails to compile matches nothing.
  void set(const v1::UserDefinition& user);
  void erase(std::string_view name);
  /// Adds or replaces a permission. A pattern that is empty or fails to compile matches nothing.
  void set(const v1::PermissionDefinition& permission);
  void erase_permission(std::string_view vhost, std::string_view user);

  std::size_t count() const { return users_.size(); }
  /// Returns the number of administrators who have a password.
  std::size_t administrators() const;
  /// Returns the user, or null. The pointer is valid until the users are next modified.
  const v1::UserDefinition* find(std::string_view name) const;
  const v1::PermissionDefinition* find_permission(std::string_view vhost,
                                                  std::string_view user) const;
  /// Returns up to `limit` users whose names sort after `after`, in name order.
  std::vector<const v1::UserDefinition*> list(std::string_view after, std::size_t limit) const;
  /// Returns the user's permissions, ordered by virtual host.
  std::vector<const v1::PermissionDefinition*> permissions_of(std::string_view user) const;

  bool is_administrator(std::string_view user) const;
  /// Returns true if the user may open a session in the virtual host.
  bool may_enter(std::string_view user, std::string_view vhost) const;
  /// Returns whether the user has `right` on the queue or exchange `name`. A pattern that reaches
  /// the backtracking limit grants nothing. Adds the cost to `work` (see Pattern::Work).
  Pattern::Match match(std::string_view user, std::string_view vhost, Right right,
                       std::string_view name, std::int64_t& work) const;
  /// Returns false if a topic permission for the exchange forbids publishing (kWrite) or binding
  /// (kRead) with `key`. The caller must check that the exchange is a topic exchange.
  ///
  /// Unless `client_id` is empty, it replaces {client_id}, and `cache` keeps the compiled pattern.
  /// Adds the cost to `work`.
  bool may_use_topic(std::string_view user, std::string_view vhost, Right right,
                     std::string_view exchange, std::string_view key, std::string_view client_id,
                     ClientPatterns& cache, std::int64_t& work) const;
  /// Returns true if a topic permission keeps the user from publishing to the exchange with some
  /// key.
  bool restricts_topics(std::string_view user, std::string_view vhost,
                        std::string_view exchange) const;
  /// Returns a hash that changes whenever the user's rights in the virtual host may have changed.
  std::size_t rights_hash(std::string_view user, std::string_view vhost) const;

 private:
  struct Permission {
    v1::PermissionDefinition definition;
    std::optional<Pattern> configure;
    std::optional<Pattern> write;
    std::optional<Pattern> read;
    std::size_t hash = 0;  // of `definition`
  };
  struct TopicPattern {
    Result<Pattern> compiled;
    std::string per_client;  // the expression if it contains {client_id}, or else empty
  };
  struct TopicPatterns {
    TopicPattern write;
    TopicPattern read;
    bool restricts_writing;
  };
  struct User {
    v1::UserDefinition definition;
    std::size_t hash = 0;                                                 // of `definition`
    std::map<std::pair<std::string, std::string>, TopicPatterns> topics;  // by vhost and exchange
    std::map<std::string, Permission, std::less<>> permissions;           // by virtual host
  };

  const Permission* permission(std::string_view user, std::string_view vhost) const;
  /// Returns null if no topic permission restricts the user's access to the exchange.
  static const TopicPatterns* topic_patterns(const User& user, std::string_view vhost,
                                             std::string_view exchange);

  std::map<std::string, User, std::less<>> users_;
};

}  // namespace segue
