#pragma once

// Keeps new work away from nodes that refuse publishes. The rule applies to drains, moves, added
// shards, replicas, partitions and exclusive queues.

#include <google/protobuf/map.h>

#include <algorithm>
#include <string>
#include <vector>

#include "segue/v1/peer.pb.h"
#include "segue/v1/types.pb.h"

namespace segue {

/// The nodes for which refuses_publishes() is true, with their reasons, by id.
using RefusingNodes = google::protobuf::Map<std::string, std::string>;

/// Returns true if the node's disk is full, or if another disk or memory alarm has lasted a second.
/// A busy node has many shorter pauses, which must not decide a lasting placement.
bool refuses_publishes(const v1::NodeState& node);

/// Returns true if the shard's leader, or a replica for which its commits wait, is in `refusing`.
bool refuses_publishes(const v1::ShardPlacement& shard, const RefusingNodes& refusing);

/// Removes the candidates for which `is_avoided` returns true, unless that would leave none. Keeps
/// the order of the others.
template <typename Candidate, typename Predicate>
void avoid_if_possible(std::vector<Candidate>& candidates, Predicate is_avoided) {
  if (!std::ranges::all_of(candidates, is_avoided)) std::erase_if(candidates, is_avoided);
}

}  // namespace segue
