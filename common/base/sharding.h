#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/ids.h"

namespace segue {

/// Returns a new queue's shard: XXH3-64(u32le length of vhost, vhost, queue name) mod shard_count.
/// Requires 1 to kMaxShards shards.
///
/// The catalog stores the result in the queue's definition. Use that value for an existing queue.
/// The default virtual host is "/"; names may be any bytes.
ShardId shard_of(std::string_view vhost, std::string_view queue_name, std::uint16_t shard_count);

}  // namespace segue
