#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "common/base/status.h"
#include "common/base/step.h"
#include "common/catalog/pattern.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// Stores the cluster's policies and operator policies, and finds the ones that apply to a queue or
/// exchange. Copies of this object share the compiled regular expressions. Not thread-safe.
class Policies {
 public:
  enum class Target : std::uint8_t { kClassicQueue, kQuorumQueue, kStream, kExchange };
  using Shared = std::shared_ptr<const v1::PolicyDefinition>;

  /// Maximum backtracking work for one name, over all policies. See Pattern::kMaxBacktracking.
  static constexpr std::int64_t kMaxBacktracking = 1'000'000;

  /// The policies that apply to one queue. Stays valid when the policies change.
  struct Matches {
    /// Operator policies first, and each kind by precedence. Omits an inherited policy that has no
    /// further keys.
    std::vector<Shared> policies;
    /// A policy whose pattern reached the backtracking limit, or null. Lower policies of its kind
    /// were not tried.
    Shared undecided;
    /// The value of generation(vhost) that was searched.
    std::uint64_t generation = 0;
    // The progress of a paused search.
    std::size_t next = 0;
    Pattern::Work work{.backtracking_left = kMaxBacktracking};
  };

  /// The number of policies, and the sum of Pattern::steps() of their patterns.
  struct Size {
    std::size_t policies = 0;
    std::size_t steps = 0;
  };

  /// Adds or replaces a policy. If its regular expression does not compile, the policy is stored
  /// but matches nothing.
  void set(const v1::PolicyDefinition& definition);
  void erase(std::string_view vhost, std::string_view name, bool is_operator = false);
  /// Raises the generations above those of `earlier`, whose place this object takes.
  void succeed(const Policies& earlier);

  /// Returns the policy, or null. The pointer is valid until any policy changes.
  const v1::PolicyDefinition* find(std::string_view vhost, std::string_view name,
                                   bool is_operator = false) const;
  /// Returns up to `limit` policies of one kind whose names sort after `after`, in name order.
  std::vector<const v1::PolicyDefinition*> list(std::string_view vhost, std::string_view after,
                                                std::size_t limit, bool is_operator = false) const;
  /// Returns the policies of both kinds in all virtual hosts.
  std::vector<Shared> all() const;
  struct Unusable {
    const v1::PolicyDefinition* policy = nullptr;
    Status why;
  };
  /// Returns the policies whose patterns failed to compile.
  std::vector<Unusable> unusable() const;
  Size size() const { return {policies_.size(), steps_}; }
  Size size(std::string_view vhost) const;

  /// Finds the policies of a queue: of each kind the highest one that matches, followed by the ones
  /// that it inherits from. Ties go to the name that sorts first.
  void match(Target target, std::string_view vhost, std::string_view name, Matches& matches) const;
  /// Like match(), but calls `should_pause` after every few milliseconds of work at most. Returns
  /// kRetryLater if it paused. A further call with the same `matches` then continues the search.
  Step match_some(Target target, std::string_view vhost, std::string_view name, Matches& matches,
                  const std::function<bool()>& should_pause) const;

  struct Alternate {
    std::string_view exchange;  // empty if there is none
    std::string_view policy;
    /// True if the policy's pattern reached the backtracking limit.
    bool undecided = false;
    /// The cost of the search, in the units of Pattern::Work.
    std::int64_t work = 0;
  };
  /// Returns the alternate exchange that policies give an exchange, valid until any policy changes.
  /// A pattern that reaches the backtracking limit counts as matching only if its policy names an
  /// alternate exchange, so that no message becomes unroutable.
  Alternate alternate_of(std::string_view vhost, std::string_view exchange) const;

  /// Returns a counter that increases whenever a policy changes, so that callers can detect stale
  /// caches.
  std::uint64_t generation() const { return generation_; }
  /// Returns generation() as of the virtual host's last change, or 0 if it has no policies.
  std::uint64_t generation(std::string_view vhost) const;

 private:
  struct Policy;
  using Key = std::tuple<std::string, bool, std::string>;  // vhost, is_operator, name
  struct Vhost {
    /// Operator policies first, and each kind by precedence.
    std::vector<std::shared_ptr<const Policy>> order;
    std::size_t operator_policies = 0;
    std::size_t alternates = 0;  // policies that name an alternate exchange
    std::size_t steps = 0;
    std::uint64_t generation = 0;
  };

  std::map<Key, std::shared_ptr<const Policy>> policies_;
  std::map<std::string, Vhost, std::less<>> by_vhost_;
  std::uint64_t generation_ = 0;
  std::size_t steps_ = 0;
};

inline constexpr std::string_view kApplyToAll = "all";
inline constexpr std::string_view kApplyToQueues = "queues";
inline constexpr std::string_view kApplyToClassicQueues = "classic_queues";
inline constexpr std::string_view kApplyToQuorumQueues = "quorum_queues";
inline constexpr std::string_view kApplyToExchanges = "exchanges";
inline constexpr std::string_view kApplyToStreams = "streams";
/// The values of `apply_to`.
inline constexpr std::string_view kApplyTo[] = {kApplyToAll,           kApplyToQueues,
                                                kApplyToClassicQueues, kApplyToQuorumQueues,
                                                kApplyToStreams,       kApplyToExchanges};

/// Returns "policy" or "operator policy".
inline const char* policy_kind(bool is_operator) {
  return is_operator ? "operator policy" : "policy";
}

}  // namespace segue
