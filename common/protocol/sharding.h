#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"

namespace segue {

/// Returns a new queue's shard: XXH3-64(u32le length of vhost, vhost, queue name) mod shard_count.
/// Requires 1 to kMaxShards shards.
///
/// The catalog stores the result in the queue's definition. Use that value for an existing queue.
/// The default virtual host is "/"; names may be any bytes.
ShardId shard_of(std::string_view vhost, std::string_view queue_name, std::uint16_t shard_count);

/// Returns the initial node of each shard, chosen by rendezvous hashing. A shard goes to the node
/// with the highest XXH3-64(node id, u32le shard).
///
/// The order of `node_ids` does not matter. Adding a node never moves a shard from one existing
/// node to another. Requires distinct, non-empty `node_ids`.
std::vector<std::string> place_shards(std::uint16_t shard_count,
                                      const std::vector<std::string>& node_ids);

}  // namespace segue
