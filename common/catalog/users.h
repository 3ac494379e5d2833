#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/text/pattern.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// The users of a catalog and what they may do, their patterns compiled once. One thread.
class Users {
 public:
  enum class Right : std::uint8_t { kConfigure, kWrite, kRead };

  /// Adds it, or replaces the one of its name.
  void set(const v1::UserDefinition& user);
  void erase(std::string_view name);
  /// The same of a permission. A pattern that cannot be compiled, of a newer version, matches
  /// nothing; so does an empty one.
  void set(const v1::PermissionDefinition& permission);
  void erase_permission(std::string_view vhost, std::string_view user);
  void clear();

  std::size_t count() const { return users_.size(); }
  std::size_t administrators() const;
  /// Null when missing; valid until the next change.
  const v1::UserDefinition* find(std::string_view name) const;
  const v1::PermissionDefinition* find_permission(std::string_view vhost,
                                                  std::string_view user) const;
  /// In order of name, those after `after`.
  std::vector<const v1::UserDefinition*> list(std::string_view after, std::size_t limit) const;
  /// In order of virtual host.
  std::vector<const v1::PermissionDefinition*> permissions_of(std::string_view user) const;

  bool is_administrator(std::string_view user) const;
  /// Whether the user may have a session in the virtual host.
  bool may_enter(std::string_view user, std::string_view vhost) const;
  /// `name`: of a queue or an exchange.
  bool may(std::string_view user, std::string_view vhost, Right right, std::string_view name) const;

 private:
  struct Permission {
    v1::PermissionDefinition definition;
    std::optional<Pattern> configure;
    std::optional<Pattern> write;
    std::optional<Pattern> read;
  };
  struct User {
    v1::UserDefinition definition;
    std::map<std::string, Permission, std::less<>> permissions;  // by virtual host
  };

  const Permission* permission(std::string_view user, std::string_view vhost) const;

  std::map<std::string, User, std::less<>> users_;
};

}  // namespace segue
