#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/repair/repair_work.h"

namespace segue::storage {

/// The shard whose folder has this name; none for what is no number.
std::optional<ShardId> shard_of_folder_name(std::string_view name);

/// Gives the shards' folders the names that their checkpoints say: such folders were exchanged or
/// renamed, also to a number that no shard has. One whose place is taken by the right one is moved
/// into the repair's folder. A checkpoint that stands alone in the wrong place, without the queues
/// that it names, says nothing of its folder: it is put back itself, if its place is free. What is
/// done is told. False, and nothing is changed, if a folder under a foreign number may be needed,
/// and nothing tells where: what to do by hand was told. May be interrupted and run again.
/// IO_ERROR, NO_SPACE.
Result<bool> correct_shard_names(RepairWork& work, std::uint32_t shard_count);

}  // namespace segue::storage
