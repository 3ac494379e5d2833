#pragma once

#include <string>

#include "common/base/ids.h"

namespace segue::storage {

/// Damage that affects the messages [first, last] in a queue's segment files.
struct SegmentDamage {
  ShardId shard;
  QueueId queue;
  Sequence first;
  Sequence last;
  std::string reason;
  /// True if recovery has worked around the damage, so that no read will report it.
  bool hidden = false;
};

}  // namespace segue::storage
