#include "common/rules/queue_policies.h"

#include <fmt/core.h>
#include <algorithm>
#include <array>
#include <map>

#include "common/base/bytes.h"
#include "common/routing/exchange_router.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"

namespace segue {
namespace {

using Target = Policies::Target;

constexpr std::string_view kArgumentPrefix = "x-";

/// Arguments that are limits. If both the queue and a policy set one, the lower value wins.
constexpr std::array kLimits = {&kConsumerTimeout, &kDeliveryLimit,  &kExpires,
                                &kMaxLength,       &kMaxLengthBytes, &kMessageTtl};

Status refused(std::string text) {
  return Status(Code::kPreconditionFailed, std::move(text));
}

std::string argument_of(std::string_view key) {
  return std::string(kArgumentPrefix) + std::string(key);
}

/// Returns the comma-separated policy keys for queues.
std::string queue_keys() {
  std::string keys;
  const std::string names = changeable_argument_names();
  std::string_view rest = names;
  while (!rest.empty()) {
    const std::string_view name = rest.substr(0, rest.find(','));
    keys += (keys.empty() ? "" : ", ") + std::string(name.substr(kArgumentPrefix.size()));
    rest.remove_prefix(std::min(rest.size(), name.size() + 2));
  }
  return keys;
}

Status check_queue_key(const std::string& object, const std::string& key,
                       const v1::FieldValue& value) {
  const QueueArgument* argument = find_queue_argument(argument_of(key));
  if (argument == nullptr || !argument->changeable) {
    std::string why = "is not known";
    if (argument != nullptr)
      why = fmt::format("can only be set as an argument when the queue is declared ('x-{}')", key);
    if (key.starts_with(kArgumentPrefix)) why += " (policy keys have no 'x-' prefix)";
    return refused(fmt::format("{}: the key {} {}; valid keys: {} for queues and {} for exchanges",
                               object, quoted_name(key), why, queue_keys(), kAlternateExchange));
  }
  const std::string wanted = unmet_requirement(*argument, value);
  if (wanted.empty()) return {};
  return refused(
      fmt::format("the key '{}' of {} is {}; it must be {}", key, object, describe(value), wanted));
}

Status check_exchange_key(const std::string& object, const v1::FieldValue& value) {
  const bool text = value.kind_case() == v1::FieldValue::kStringValue;
  if (text && !value.string_value().empty() && value.string_value().size() <= kMaxNameBytes) {
    return {};
  }
  return refused(
      fmt::format("the key 'alternate-exchange' of {} is {}; it must be the name of an exchange, "
                  "other than the default exchange",
                  object, describe(value)));
}

bool is_limit(std::string_view argument) {
  return std::any_of(kLimits.begin(), kLimits.end(),
                     [&](const QueueArgument* limit) { return limit->name == argument; });
}

/// Returns true if the policy's value overrides the queue's own argument.
bool overrules(const v1::QueueDefinition& queue, std::string_view argument,
               const v1::FieldValue& policy, const v1::FieldValue& own) {
  if (argument == kDeliveryLimit.name) {
    if (policy.int_value() == kNoDeliveryLimit) return false;
    // Only in a new quorum queue does a policy override "no limit", as it does in RabbitMQ.
    if (!delivery_limit_of(queue)) return queue.default_delivery_limit();
  }
  return is_limit(argument) && policy.int_value() < own.int_value();
}

/// Returns the policy values that apply to `queue`, keyed by argument name.
std::map<std::string, Policies::Value> applicable_values(const v1::QueueDefinition& queue,
                                                         const Policies::Values& values) {
  std::map<std::string, Policies::Value> counting;
  for (const auto& [key, match] : values) {
    const std::string name = argument_of(key);
    const QueueArgument* argument = find_queue_argument(name);
    // Skip policy keys that do not configure a queue: alternate-exchange, and keys that only a
    // newer Segue version knows.
    if (argument == nullptr || !argument->changeable) continue;
    if (!unmet_requirement(*argument, *match.value).empty()) continue;
    const auto own = queue.arguments().find(name);
    if (own != queue.arguments().end() && !overrules(queue, name, *match.value, own->second))
      continue;
    counting.emplace(name, match);
  }
  return counting;
}

}  // namespace

bool is_policy_key(std::string_view key) {
  const QueueArgument* argument = find_queue_argument(argument_of(key));
  return key == kAlternateExchange || (argument != nullptr && argument->changeable);
}

Status check_policy(const v1::PolicyDefinition& policy) {
  SEGUE_RETURN_IF_ERROR(check_name("policy", policy.name()));
  const std::string object = "policy " + quoted_name(policy.name());
  const bool queues = Policies::applies_to(policy, Target::kQueue);
  const bool exchanges = Policies::applies_to(policy, Target::kExchange);
  if (!queues && !exchanges) {
    return refused(fmt::format("{} is for {}; it must be for 'queues', 'exchanges' or 'all'",
                               object, quoted_name(policy.apply_to())));
  }
  const auto pattern = Pattern::compile(policy.pattern());
  if (!pattern.is_ok()) {
    return refused(fmt::format("the pattern {} of {}: {}", quoted_name(policy.pattern()), object,
                               pattern.status().message()));
  }
  if (policy.definition().empty()) {
    return refused(fmt::format("{} sets nothing; valid keys: {} for queues and {} for exchanges",
                               object, queue_keys(), kAlternateExchange));
  }
  SEGUE_RETURN_IF_ERROR(check_argument_bytes(object, policy.definition()));
  const std::map<std::string, v1::FieldValue> definition(policy.definition().begin(),
                                                         policy.definition().end());
  for (const auto& [key, value] : definition) {
    const bool of_exchanges = key == kAlternateExchange;
    SEGUE_RETURN_IF_ERROR(of_exchanges ? check_exchange_key(object, value)
                                       : check_queue_key(object, key, value));
    if (of_exchanges ? exchanges : queues) continue;
    return refused(fmt::format("{} is for {}, but its key '{}' applies to {}", object,
                               policy.apply_to(), key, of_exchanges ? "exchanges" : "queues"));
  }
  return {};
}

namespace {

/// Removes arguments from `definition` that came from a policy but cannot take effect. An example
/// is a dead-letter routing key without a dead-letter exchange. Never removes an argument that
/// `queue` itself declares.
void remove_ineffective(const v1::QueueDefinition& queue, v1::QueueDefinition& definition) {
  const auto has = [&](const QueueArgument& argument) {
    return value_of(definition, argument) != nullptr;
  };
  const auto drop = [&](const QueueArgument& argument) {
    if (value_of(queue, argument) == nullptr) {
      definition.mutable_arguments()->erase(std::string(argument.name));
    }
  };
  if (!has(kDeadLetterExchange)) drop(kDeadLetterRoutingKey);
  if (is_set(definition, kMessageGroups)) drop(kRetryDelay);
  if (!has(kRetryDelay)) {
    drop(kRetryDelayMax);
    drop(kRetryFactor);
  }
}

}  // namespace

v1::QueueDefinition with_policy(const v1::QueueDefinition& queue, const Policies::Values& values) {
  v1::QueueDefinition definition = queue;
  for (const auto& [name, match] : applicable_values(queue, values)) {
    (*definition.mutable_arguments())[name] = *match.value;
  }
  remove_ineffective(queue, definition);
  return definition;
}

EffectiveQueue effective_of(const v1::QueueDefinition& queue, const Policies& policies) {
  const Policies::Values values = policies.values_of(Target::kQueue, queue.vhost(), queue.name());
  const auto by_policy = applicable_values(queue, values);
  EffectiveQueue effective;
  effective.definition = with_policy(queue, values);
  std::map<std::string, v1::FieldValue> all(effective.definition.arguments().begin(),
                                            effective.definition.arguments().end());
  if (const auto limit = delivery_limit_of(effective.definition)) {
    all[std::string(kDeliveryLimit.name)].set_int_value(*limit);
  }
  for (const auto& [name, value] : all) {
    v1::EffectiveSetting& setting = effective.settings.emplace_back();
    setting.set_name(name);
    *setting.mutable_value() = value;
    const auto match = by_policy.find(name);
    setting.set_origin(match == by_policy.end()
                           ? (queue.arguments().contains(name) ? "argument" : "default")
                           : "policy " + std::string(match->second.policy));
  }
  return effective;
}

std::string identity_of(const Policies::Values& values) {
  std::string identity;
  for (const auto& [key, match] : values) {
    const std::string value = match.value->SerializeAsString();
    append_le(identity, static_cast<std::uint32_t>(key.size()));
    identity += key;
    append_le(identity, static_cast<std::uint32_t>(value.size()));
    identity += value;
  }
  return identity;
}

}  // namespace segue
