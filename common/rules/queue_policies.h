#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/catalog/policies.h"
#include "segue/v1/catalog.pb.h"
#include "segue/v1/client.pb.h"

namespace segue {

/// Maximum number of policies. Bounds the cost of matching every policy against every queue.
inline constexpr std::size_t kMaxPolicies = 1000;

/// Returns true for alternate-exchange and the changeable queue arguments without their "x-"
/// prefix.
bool is_policy_key(std::string_view key);
/// Validates a policy, failing with PRECONDITION_FAILED. See is_policy_key() for the valid keys.
Status check_policy(const v1::PolicyDefinition& policy);

/// A queue's settings after applying policies.
struct EffectiveQueue {
  /// The queue's definition, with the policies' settings merged into its arguments.
  v1::QueueDefinition definition;
  /// Each merged argument and its source (the queue's declaration or a policy), in name order.
  std::vector<v1::EffectiveSetting> settings;
};

/// Merges a queue's arguments with the matching policies. For limits such as length and TTL the
/// lower value wins. Otherwise the queue's own argument wins.
EffectiveQueue effective_of(const v1::QueueDefinition& queue, const Policies& policies);
/// Merges `values` into the queue's arguments like effective_of(), but does not record which policy
/// supplied each setting.
v1::QueueDefinition with_policy(const v1::QueueDefinition& queue, const Policies::Values& values);
/// Serializes the keys and values, for detecting changes to a queue's policy settings.
std::string identity_of(const Policies::Values& values);

}  // namespace segue
