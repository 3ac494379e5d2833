#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/catalog/partitions.h"
#include "common/catalog/policies.h"
#include "segue/v1/catalog.pb.h"
#include "segue/v1/shared.pb.h"

namespace segue {

/// Returns true for alternate-exchange, for the changeable queue arguments without their "x-"
/// prefix, and for RabbitMQ's storage hints. An operator policy has fewer keys, and also
/// max-partitions.
bool is_policy_key(std::string_view key, bool is_operator);
/// Returns why `key` has no effect in `policy`, or "" if it can have one. Requires a valid key.
std::string_view why_ineffective(const v1::PolicyDefinition& policy, std::string_view key);
/// Returns true if the policy has the key `partitions`.
bool sets_partitions(const v1::PolicyDefinition& policy);
/// Validates a policy, failing with PRECONDITION_FAILED. See is_policy_key() for the valid keys.
Status check_policy(const v1::PolicyDefinition& policy);

/// Returns the queue's type, for Policies::match().
Policies::Target policy_target(const v1::QueueDefinition& queue);
struct PartitionCap {
  std::uint32_t count = kMaxPartitions;
  const v1::PolicyDefinition* policy = nullptr;  // null if there is no cap
};
/// Returns the number of partitions up to which the operator policies let a queue grow. A length
/// limit applies to each partition, so it allows only one unless `max-partitions` is given too.
PartitionCap partition_cap(const Policies::Matches& matches);
/// Merges the settings of the queue's policies into its arguments. For limits such as length and
/// TTL the lowest value wins. Otherwise the queue's own argument wins, except for the overflow
/// mode of a quorum queue. x-partitions is lowered to partition_cap(), but not below the number of
/// partitions that the queue has.
///
/// If a policy is undecided, the queue's dead-letter exchange or its exemption from a limit may be
/// missing. The result then has no setting that discards messages.
v1::QueueDefinition with_policies(const v1::QueueDefinition& queue,
                                  const Policies::Matches& matches);
/// The dead-letter exchange of a queue whose policies are not known yet. No client can declare it,
/// and dead letters for it wait until the queue has its real settings.
inline constexpr std::string_view kUnknownDeadLetterExchange = "amq.unknown";
/// Returns settings under which a queue whose policies are not known yet discards no message.
v1::QueueDefinition before_policies(const v1::QueueDefinition& queue);
/// Writes the arguments of with_policies() and their sources into `to`, as well as the policies.
void describe_policies(const v1::QueueDefinition& queue, const Policies::Matches& matches,
                       v1::QueueDescription& to);
/// Returns a hash of the settings that policies supply, for detecting changes to them.
std::uint64_t identity_of(const Policies::Matches& matches);

}  // namespace segue
