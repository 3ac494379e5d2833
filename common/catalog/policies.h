#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/text/pattern.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// Stores the cluster's policies and finds the settings that they give a queue or exchange. Copies
/// of this object share the compiled regular expressions. Not thread-safe.
class Policies {
 public:
  enum class Target : std::uint8_t { kQueue, kExchange };

  /// A setting's value and the name of the policy that supplies it. Both are valid until any policy
  /// changes.
  struct Value {
    const v1::FieldValue* value = nullptr;
    std::string_view policy;
  };
  /// Settings by policy key, such as "message-ttl".
  using Values = std::map<std::string_view, Value>;

  /// Adds or replaces a policy. If its regular expression does not compile, the policy is stored
  /// but matches nothing.
  void set(const v1::PolicyDefinition& definition);
  void erase(std::string_view vhost, std::string_view name);
  void clear();

  /// Returns the policy, or null. The pointer is valid until any policy changes.
  const v1::PolicyDefinition* find(std::string_view vhost, std::string_view name) const;
  /// Returns up to `limit` policies whose names sort after `after`, in name order.
  std::vector<const v1::PolicyDefinition*> list(std::string_view vhost, std::string_view after,
                                                std::size_t limit) const;
  /// Returns the policies of all virtual hosts.
  std::vector<const v1::PolicyDefinition*> all() const;
  struct Unusable {
    const v1::PolicyDefinition* policy = nullptr;
    Status why;
  };
  /// Returns the policies whose patterns failed to compile.
  std::vector<Unusable> unusable() const;
  std::size_t count() const { return policies_.size(); }
  std::size_t count(std::string_view vhost) const;
  /// Returns the total compiled size of all policies' regular expressions, which bounds the cost of
  /// matching a name against them.
  std::uint64_t steps() const { return steps_; }

  /// Merges all policies that match `name`. For each key the highest priority wins, and ties go to
  /// the policy whose name sorts first.
  Values values_of(Target target, std::string_view vhost, std::string_view name) const;
  /// Resolves a single key like values_of(). The result's `value` is null if no policy sets the
  /// key.
  Value value_of(Target target, std::string_view vhost, std::string_view name,
                 std::string_view key) const;

  /// Returns a counter that increases whenever a policy changes, so that callers can detect stale
  /// caches.
  std::uint64_t generation() const { return generation_; }

  /// Returns true if the policy's `apply_to` covers `target`. An unknown `apply_to` covers nothing.
  static bool applies_to(const v1::PolicyDefinition& definition, Target target);

 private:
  struct Policy;
  using Shared = std::shared_ptr<const Policy>;
  using Key = std::pair<std::string, std::string>;  // vhost, name

  /// Calls visit(policy) for each policy that matches `name`, highest priority first, until `visit`
  /// returns false.
  template <typename Visit>
  void each_match(Target target, std::string_view vhost, std::string_view name,
                  const Visit& visit) const;

  std::map<Key, Shared> policies_;
  // Each virtual host's policies, highest precedence first.
  std::map<std::string, std::vector<Shared>, std::less<>> by_vhost_;
  std::uint64_t generation_ = 0;
  std::uint64_t steps_ = 0;
};

inline constexpr std::string_view kApplyToQueues = "queues";
inline constexpr std::string_view kApplyToExchanges = "exchanges";
inline constexpr std::string_view kApplyToAll = "all";

}  // namespace segue
