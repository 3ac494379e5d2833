#pragma once

// Combines the catalog's record of a replicated shard with the reports of its nodes. The results
// point into `shard`.

#include <string_view>

#include "common/catalog/replica_sets.h"
#include "segue/v1/client.pb.h"

namespace segue {

/// Returns the record with the highest version. Its version is 0 if the shard has none.
inline const v1::ReplicaSet& newest_replica_set(const v1::ShardDescription& shard) {
  const v1::ReplicaSet* newest = &shard.placement().replica_set();
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (report.replica_set().version() > newest->version()) newest = &report.replica_set();
  }
  return *newest;
}

/// Returns the leader's report on the replica on `node`, or an empty report if there is none.
inline const v1::ReplicaReport::Follower& follower_report(const v1::ShardDescription& shard,
                                                          std::string_view node) {
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (report.node() != shard.node()) continue;
    for (const v1::ReplicaReport::Follower& follower : report.followers()) {
      if (follower.node() == node) return follower;
    }
  }
  return v1::ReplicaReport::Follower::default_instance();
}

/// Returns true if the shard should be replicated, but has fewer in-sync replicas than the factor.
inline bool is_under_replicated(const v1::ShardDescription& shard) {
  if (shard.placement().mode() == v1::ShardPlacement::MODE_SINGLE) return false;
  const v1::ReplicaSet& set = newest_replica_set(shard);
  return set.version() == 0 || count_in_sync(set) < set.factor();
}

}  // namespace segue
