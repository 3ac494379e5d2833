#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/catalog/users.h"
#include "common/routing/routing_budget.h"
#include "router/session/dialect.h"

namespace segue::router {

/// A pattern in a token's scope, which matches whole names. Wildcards lie between its parts.
struct ScopePattern {
  /// In a part, stands for the name of the virtual host.
  static constexpr char kVhostMark = '\0';

  std::vector<std::string> parts;
  bool has_wildcard_claim = false;  // see has_wildcard_word()

  bool matches(std::string_view name, std::string_view vhost) const;
  /// Returns true if a claim or the virtual host would add a wildcard to a binding key.
  bool inserts_wildcard(std::string_view vhost) const;
};

/// The rights that a verified OAuth 2 token grants.
struct TokenGrant {
  struct Scope {
    Users::Right right;
    ScopePattern vhost;
    ScopePattern name;
    std::optional<ScopePattern> routing_key;  // required for a topic exchange
  };

  v1::UserDefinition account;  // has only a name and tags
  std::string subject;         // the provider's id of the holder; never empty
  std::vector<Scope> scopes;
  std::int64_t expires_ms = 0;  // in Unix milliseconds
};

/// Whom a session acts as: a user of the catalog, the holder of a token, or with an empty name an
/// anonymous client. The holder of a token is unrelated to the user of the same name.
struct Principal {
  Principal() = default;
  Principal(std::string user) : name(std::move(user)) {}  // NOLINT(google-explicit-constructor)
  Principal(const char* user) : name(user) {}             // NOLINT(google-explicit-constructor)
  explicit Principal(std::shared_ptr<const TokenGrant> grant)
      : name(grant->account.name()), token(std::move(grant)) {}

  /// Returns a string that is equal only for the same principal. It is never the name of another
  /// user, because names are UTF-8.
  std::string key() const { return token == nullptr ? name : "\xff" + name; }
  /// Returns the token's subject, or "" without a token.
  std::string subject() const { return token == nullptr ? "" : token->subject; }

  std::string name;
  std::shared_ptr<const TokenGrant> token;
  bool expired = false;  // the token has expired since the login
  /// The user name with which the client logged in. Unlike `name`, it is also set for an anonymous
  /// client of a protocol on TCP.
  std::string login;
  /// The value of {client_id} in topic permissions. An MQTT client chooses it.
  std::string client_id;
  Dialect dialect;                                     // of the session's protocol
  mutable Users::ClientPatterns client_patterns = {};  // a cache for Rights::may_use_topic()
};

/// Answers what a principal may do, from its token or else from the catalog. An anonymous client is
/// an administrator. The arguments must outlive this object.
class Rights {
 public:
  using Right = Users::Right;

  /// One match can take milliseconds, so pass a `budget` wherever a client can cause many.
  Rights(const Users& users, const Principal& principal, RoutingBudget* budget = nullptr)
      : users_(users), principal_(principal), budget_(budget) {}

  const std::string& name() const { return principal_.name; }
  bool is_anonymous() const { return principal_.name.empty(); }
  /// Returns true if the session uses `queue` on the router's behalf, which needs no permission.
  bool may_use_internal(std::string_view queue) const;
  const Dialect& dialect() const { return principal_.dialect; }
  /// Returns the name and tags, or null for an anonymous client or a deleted user.
  const v1::UserDefinition* account() const;
  /// Returns true for the role that the tag `role` grants.
  bool has_role(std::string_view role) const;
  bool may_enter(std::string_view vhost) const;
  /// Returns true if the principal has a right on some possible object in the virtual host.
  bool has_any_pattern(std::string_view vhost) const;
  /// Lists which of "access", "configure", "write" and "read" the principal has on the queue or
  /// exchange `object`. If that is empty, lists the rights on some possible object.
  std::vector<std::string> list(std::string_view vhost, std::string_view object) const;
  /// These are documented in Users. A token's tag "administrator" grants no right on an object.
  /// Only administrators have rights on an internal queue.
  Pattern::Match match(std::string_view vhost, Right right, std::string_view object) const;
  bool may(std::string_view vhost, Right right, std::string_view object) const {
    return match(vhost, right, object) == Pattern::Match::kYes;
  }
  bool may_use_topic(std::string_view vhost, Right right, std::string_view exchange,
                     std::string_view key) const;
  bool restricts_topics(std::string_view vhost, std::string_view exchange) const;

 private:
  Pattern::Match match_name(std::string_view vhost, Right right, std::string_view object) const;
  /// Returns true if `accepts` one of the token's scopes for the virtual host.
  template <typename Accepts>
  bool has_scope(std::string_view vhost, const Accepts& accepts) const;
  void spend(std::int64_t work) const {
    if (budget_ != nullptr) budget_->spend(static_cast<std::uint64_t>(work));
  }

  const Users& users_;
  const Principal& principal_;
  RoutingBudget* const budget_;
};

}  // namespace segue::router
