#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "common/protocol/message_batch.h"

namespace segue::node {

/// The messages of a batch that share one priority. `positions` holds their indexes in ascending
/// order. It is empty if the entire batch has this priority.
struct PriorityPositions {
  std::uint8_t priority = 0;
  std::vector<std::uint32_t> positions;
};

/// The lowest priority that a quorum queue treats as high.
inline constexpr std::uint32_t kQuorumHighPriority = 5;

/// Groups the messages at `positions` (all if empty) by priority, lowest first. Priorities are
/// divided by `step`, and then capped at `max_priority`. A message whose header cannot be parsed
/// has priority 0.
std::vector<PriorityPositions> by_priority(const MessageBatch& batch,
                                           std::vector<std::uint32_t> positions,
                                           std::uint8_t max_priority, std::uint32_t step = 1);

}  // namespace segue::node
