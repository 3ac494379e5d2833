#include "common/catalog/policies.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/names/mqtt_names.h"

namespace segue {
namespace {

// Matching can pause after this much work, which takes at most about 2 ms. The work of one match is
// the pattern's number of steps times the name's length, plus any backtracking.
constexpr std::size_t kWorkBetweenPauses = 100'000;

/// Returns true if RabbitMQ's queues of this type accept a policy that has `key`.
bool supports_policy_key(Policies::Target queue, std::string_view key) {
  if (key == "queue-mode" || key == "queue-master-locator" || key.starts_with("ha-")) {
    return queue == Policies::Target::kClassicQueue;
  }
  if (key == "delivery-limit" || key == "dead-letter-strategy" || key == "target-group-size" ||
      key.starts_with("max-in-memory-")) {
    return queue == Policies::Target::kQuorumQueue;
  }
  if (key == "max-age" || key == "stream-max-segment-size-bytes" || key == "initial-cluster-size") {
    return queue == Policies::Target::kStream;
  }
  const bool only_for_queues = key == "max-length" || key == "message-ttl" || key == "expires" ||
                               key == "overflow" || key.starts_with("dead-letter-");
  return !only_for_queues || queue != Policies::Target::kStream;
}

bool policy_applies_to(const v1::PolicyDefinition& policy, Policies::Target target) {
  const std::string& to = policy.apply_to();
  if (target == Policies::Target::kExchange) {
    return !policy.is_operator() && (to == kApplyToAll || to == kApplyToExchanges);
  }
  const std::string_view type = target == Policies::Target::kQuorumQueue ? kApplyToQuorumQueues
                                : target == Policies::Target::kStream    ? kApplyToStreams
                                                                         : kApplyToClassicQueues;
  if (to != kApplyToAll && to != kApplyToQueues && to != type) return false;
  // As in RabbitMQ, one unsupported key makes the queue pass over the entire policy.
  return !policy.no_inherit() || std::ranges::all_of(policy.definition(), [&](const auto& setting) {
    return supports_policy_key(target, setting.first);
  });
}

/// Returns true if `policy` has a key that the earlier policies of its kind lack, or is the first.
bool adds_to(const std::vector<Policies::Shared>& earlier, const v1::PolicyDefinition& policy) {
  if (earlier.empty() || earlier.back()->is_operator() != policy.is_operator()) return true;
  return std::ranges::any_of(policy.definition(), [&](const auto& setting) {
    return std::ranges::none_of(earlier, [&](const Policies::Shared& other) {
      return other->is_operator() == policy.is_operator() &&
             other->definition().contains(setting.first);
    });
  });
}

}  // namespace

struct Policies::Policy {
  explicit Policy(const v1::PolicyDefinition& from)
      : definition(std::make_shared<v1::PolicyDefinition>(from)) {
    Result<Pattern> compiled = Pattern::compile(from.pattern());
    if (!compiled) return;
    pattern = *std::move(compiled);
    steps = static_cast<std::size_t>(pattern->steps());
    for (const Target target :
         {Target::kClassicQueue, Target::kQuorumQueue, Target::kStream, Target::kExchange}) {
      if (policy_applies_to(from, target)) targets |= 1 << static_cast<int>(target);
    }
    const auto found = from.definition().find("alternate-exchange");
    if (found != from.definition().end()) alternate = found->second.string_value();
  }

  bool applies_to(Target target) const { return (targets >> static_cast<int>(target) & 1) != 0; }

  Shared definition;
  std::optional<Pattern> pattern;
  std::size_t steps = 0;
  int targets = 0;  // one bit per Target; none without a pattern
  std::optional<std::string> alternate;
};

void Policies::set(const v1::PolicyDefinition& definition) {
  erase(definition.vhost(), definition.name(), definition.is_operator());
  auto policy = std::make_shared<const Policy>(definition);
  const auto takes_precedence = [](const auto& one, const auto& other) {
    const v1::PolicyDefinition& a = *one->definition;
    const v1::PolicyDefinition& b = *other->definition;
    if (a.is_operator() != b.is_operator()) return a.is_operator();
    return a.priority() != b.priority() ? a.priority() > b.priority() : a.name() < b.name();
  };
  Vhost& host = by_vhost_[definition.vhost()];
  host.order.insert(std::ranges::upper_bound(host.order, policy, takes_precedence), policy);
  host.operator_policies += definition.is_operator() ? 1 : 0;
  host.alternates += policy->alternate ? 1 : 0;
  host.steps += policy->steps;
  host.generation = ++generation_;
  steps_ += policy->steps;
  policies_[{definition.vhost(), definition.is_operator(), definition.name()}] = std::move(policy);
}

void Policies::erase(std::string_view vhost, std::string_view name, bool is_operator) {
  const auto found = policies_.find(Key(vhost, is_operator, name));
  if (found == policies_.end()) return;
  const Policy& policy = *found->second;
  const auto at = by_vhost_.find(vhost);
  Vhost& host = at->second;
  std::erase(host.order, found->second);
  host.operator_policies -= is_operator ? 1 : 0;
  host.alternates -= policy.alternate ? 1 : 0;
  host.steps -= policy.steps;
  host.generation = ++generation_;
  steps_ -= policy.steps;
  if (host.order.empty()) by_vhost_.erase(at);
  policies_.erase(found);
}

void Policies::succeed(const Policies& earlier) {
  generation_ += earlier.generation_ + 1;
  for (auto& [name, host] : by_vhost_) host.generation = generation_;
}

const v1::PolicyDefinition* Policies::find(std::string_view vhost, std::string_view name,
                                           bool is_operator) const {
  const auto found = policies_.find(Key(vhost, is_operator, name));
  return found == policies_.end() ? nullptr : found->second->definition.get();
}

std::vector<const v1::PolicyDefinition*> Policies::list(std::string_view vhost,
                                                        std::string_view after, std::size_t limit,
                                                        bool is_operator) const {
  std::vector<const v1::PolicyDefinition*> listed;
  for (auto at = policies_.upper_bound(Key(vhost, is_operator, after));
       at != policies_.end() && listed.size() < limit; ++at) {
    const v1::PolicyDefinition& policy = *at->second->definition;
    if (policy.vhost() != vhost || policy.is_operator() != is_operator) break;
    listed.push_back(&policy);
  }
  return listed;
}

std::vector<Policies::Shared> Policies::all() const {
  std::vector<Shared> all;
  all.reserve(policies_.size());
  for (const auto& [key, policy] : policies_) all.push_back(policy->definition);
  return all;
}

std::vector<Policies::Unusable> Policies::unusable() const {
  std::vector<Unusable> found;
  for (const auto& [key, policy] : policies_) {
    if (policy->pattern) continue;
    found.push_back(
        {policy->definition.get(), Pattern::compile(policy->definition->pattern()).status()});
  }
  return found;
}

Policies::Size Policies::size(std::string_view vhost) const {
  const auto found = by_vhost_.find(vhost);
  return found == by_vhost_.end() ? Size() : Size{found->second.order.size(), found->second.steps};
}

std::uint64_t Policies::generation(std::string_view vhost) const {
  const auto found = by_vhost_.find(vhost);
  return found == by_vhost_.end() ? 0 : found->second.generation;
}

void Policies::match(Target target, std::string_view vhost, std::string_view name,
                     Matches& matches) const {
  static_cast<void>(match_some(target, vhost, name, matches, [] { return false; }));
}

Step Policies::match_some(Target target, std::string_view vhost, std::string_view name,
                          Matches& matches, const std::function<bool()>& should_pause) const {
  if (matches.generation != generation(vhost)) matches = {};
  const auto found = by_vhost_.find(vhost);
  if (found == by_vhost_.end()) return Step::kDone;
  const Vhost& host = found->second;
  matches.generation = host.generation;
  if (is_internal_queue(name)) matches.next = host.order.size();  // no policy applies to it
  for (std::size_t work = 0; matches.next < host.order.size();) {
    if (work >= kWorkBetweenPauses) {
      if (should_pause()) return Step::kRetryLater;
      work = 0;
    }
    const Policy& policy = *host.order[matches.next++];
    if (!policy.applies_to(target)) continue;
    const std::int64_t before = matches.work.total;
    const Pattern::Match result = policy.pattern->match(name, matches.work);
    work += policy.steps * name.size() + static_cast<std::size_t>(matches.work.total - before);
    if (result == Pattern::Match::kNo) continue;
    if (result == Pattern::Match::kUndecided) {
      matches.undecided = policy.definition;
    } else {
      if (adds_to(matches.policies, *policy.definition)) {
        matches.policies.push_back(policy.definition);
      }
      if (!policy.definition->no_inherit()) continue;
    }
    matches.next = policy.definition->is_operator() ? host.operator_policies : host.order.size();
  }
  return Step::kDone;
}

Policies::Alternate Policies::alternate_of(std::string_view vhost,
                                           std::string_view exchange) const {
  const auto found = by_vhost_.find(vhost);
  if (found == by_vhost_.end()) return {};
  Pattern::Work work{.backtracking_left = kMaxBacktracking};
  std::size_t alternates = found->second.alternates;
  for (auto at = found->second.order.begin(); alternates > 0; ++at) {
    const Policy& policy = **at;
    if (policy.alternate) --alternates;
    if (!policy.applies_to(Target::kExchange)) continue;
    if (!policy.alternate && !policy.definition->no_inherit()) continue;
    work.total += static_cast<std::int64_t>(policy.steps + exchange.size());
    const Pattern::Match result = policy.pattern->match(exchange, work);
    if (policy.alternate && result != Pattern::Match::kNo) {
      return {*policy.alternate, policy.definition->name(), result == Pattern::Match::kUndecided,
              work.total};
    }
    if (result == Pattern::Match::kYes) break;
  }
  return {{}, {}, false, work.total};
}

}  // namespace segue
