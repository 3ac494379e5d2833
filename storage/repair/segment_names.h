#pragma once

#include <map>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/repair/repair_work.h"

namespace segue::storage {

/// Gives the files of queues' segments the directories and names that they say themselves, where
/// these are free: such files were exchanged, moved or renamed. What is done is told. Of several
/// files of messages that say they are the same segment, the one with the size that the checkpoint
/// says, and with the most whole messages, gets the place; the others are moved into the repair's
/// folder, but for those that have other messages and are in nobody's way: these stay. `known`:
/// checkpoints that can be read; they tell names of copies, and of directories that are gone. May
/// be interrupted and run again. IO_ERROR, NO_SPACE.
Status correct_segment_names(RepairWork& work, const std::map<ShardId, const Checkpoint*>& known);

}  // namespace segue::storage
