#pragma once

#include "node/log/shard_commands.h"
#include "storage/recovery/missing_messages.h"

namespace segue::node {

/// Narrows down, during log replay, which messages of missing segment files are really lost.
/// Removes a message from `missing` if `command` contains it, settles it or deletes its queue.
void track_replayed_command(const ShardCommand& command, storage::MissingMessages& missing);

}  // namespace segue::node
