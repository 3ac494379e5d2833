#pragma once

// The checks and explanations of `segue shard force-leader` and `segue cluster recover`. Each
// function takes the result of shard_status().

#include <cstdint>
#include <string>
#include <vector>

#include "segue/result.h"
#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Returns the reason why `node` must not be forced to lead `shard`, if there is one.
client::Status check_forced_leader(const v1::ClusterStatusOk& cluster, std::uint32_t shard,
                                   const std::string& node);

/// Lists the copies of a replicated shard, and states what is lost if `node` is forced to lead it.
/// `now_ms` is the time in Unix milliseconds.
std::string forced_leader_text(const v1::ShardDescription& shard, const std::string& node,
                               std::int64_t now_ms);

/// The placement records to write to etcd, and the node that writes them.
struct RecoveryPlan {
  std::string node;
  std::vector<v1::ReplicaSet> records;

  /// Returns the request that carries the plan out.
  v1::Request request() const;
};

/// Selects each shard's newest record. Fails unless every node has answered or is listed in `lost`,
/// because a silent node may know a newer one. Also fails if a node in `lost` is running. The plan
/// is empty if no node reports a problem with etcd.
client::Result<RecoveryPlan> plan_recovery(const v1::ClusterStatusOk& cluster,
                                           const std::vector<std::string>& lost);

}  // namespace segue::cli
