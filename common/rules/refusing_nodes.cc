#include "common/rules/refusing_nodes.h"

#include <cstdint>

namespace segue {
namespace {

constexpr std::uint64_t kLastingAlarmMs = 1000;

}  // namespace

bool refuses_publishes(const v1::NodeState& node) {
  // A replica with a full disk sets `refuses_publishes` only after it has tried to hand over its
  // shards, so also compare its free space with its limit.
  const bool is_full = node.disk_free_bytes() < node.capacity().free_disk_limit_bytes();
  return node.refuses_publishes() || is_full || node.alarm_ms() >= kLastingAlarmMs;
}

bool refuses_publishes(const v1::ShardPlacement& shard, const RefusingNodes& refusing) {
  return refusing.contains(shard.node()) ||
         std::ranges::any_of(shard.replica_set().replicas(), [&](const auto& replica) {
           return replica.in_sync() && refusing.contains(replica.node());
         });
}

}  // namespace segue
