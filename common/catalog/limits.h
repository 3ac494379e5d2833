#pragma once

#include <array>
#include <cstdint>
#include <optional>

#include "segue/v1/types.pb.h"

namespace segue {

/// An optional limit of a virtual host or user.
template <typename Definition, typename Value = std::uint64_t>
struct Limit {
  const char* name;      // in error messages
  const char* api_name;  // in the HTTP API and in definitions files
  bool (Definition::*has)() const;
  Value (Definition::*value)() const;
  void (Definition::*set_value)(Value);
  void (Definition::*clear)();

  std::optional<Value> of(const Definition& definition) const {
    return (definition.*has)() ? std::optional((definition.*value)()) : std::nullopt;
  }
  void set(Definition& definition, std::optional<Value> limit) const {
    if (limit) return (definition.*set_value)(*limit);
    (definition.*clear)();
  }
};

#define SEGUE_LIMIT(Type, field, api_name) \
  {#field, api_name, &Type::has_##field, &Type::field, &Type::set_##field, &Type::clear_##field}

inline constexpr std::array<Limit<v1::VhostDefinition>, 5> kVhostLimits = {{
    SEGUE_LIMIT(v1::VhostDefinition, max_queues, "max-queues"),
    SEGUE_LIMIT(v1::VhostDefinition, max_sessions, "max-connections"),
    SEGUE_LIMIT(v1::VhostDefinition, max_bytes, "max-bytes"),
    SEGUE_LIMIT(v1::VhostDefinition, max_exchanges, "max-exchanges"),
    SEGUE_LIMIT(v1::VhostDefinition, max_bindings, "max-bindings"),
}};

inline constexpr std::array<Limit<v1::UserDefinition>, 2> kUserLimits = {{
    SEGUE_LIMIT(v1::UserDefinition, max_connections, "max-connections"),
    SEGUE_LIMIT(v1::UserDefinition, max_channels, "max-channels"),
}};

/// The fields that change kUserLimits, in the same order.
inline constexpr std::array<Limit<v1::UserChange, std::int64_t>, 2> kUserLimitChanges = {{
    SEGUE_LIMIT(v1::UserChange, max_connections, "max-connections"),
    SEGUE_LIMIT(v1::UserChange, max_channels, "max-channels"),
}};

#undef SEGUE_LIMIT

/// The value that removes a limit in a UserChange.
inline constexpr std::int64_t kRemoveLimit = -1;

/// Sets and removes the limits of `user` that `change` specifies.
inline void apply_limits(const v1::UserChange& change, v1::UserDefinition& user) {
  for (std::size_t i = 0; i < kUserLimits.size(); ++i) {
    const std::optional<std::int64_t> wanted = kUserLimitChanges[i].of(change);
    if (!wanted) continue;
    kUserLimits[i].set(user, *wanted < 0 ? std::nullopt : std::optional<std::uint64_t>(*wanted));
  }
}

}  // namespace segue
