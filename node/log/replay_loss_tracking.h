#pragma once

#include "node/log/shard_commands.h"
#include "storage/recovery/missing_messages.h"

namespace segue::node {

/// Removes from `missing` the messages that a replayed command accounts for. A message in a missing
/// segment file is not lost if the log contains it, settles it or deletes its queue.
void track_replayed_command(const ShardCommand& command, storage::MissingMessages& missing);

}  // namespace segue::node
