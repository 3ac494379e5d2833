#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "common/protocol/message_batch.h"
#include "node/base/memory_budget.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// A ShardPublish that passed validation and is safe to process.
struct ValidatedPublish {
  MessageBatchPtr batch;
  /// The ascending producer sequence of each message. Empty if they count up from `seqs.first`.
  std::vector<std::uint64_t> listed_seqs;
  NumberRange seqs;  // the lowest and highest producer sequence
};

/// Parses the batch and validates it, the producer sequences and the target positions. Returns a
/// FRAME_ERROR that names the invalid field.
Result<ValidatedPublish> check_publish(const v1::ShardPublish& publish, SharedBytes bodies,
                                       MemoryBudget& memory);

/// Returns the producer sequences of the messages at `positions` (all if empty), as ranges.
std::vector<NumberRange> seq_ranges(const ValidatedPublish& publish,
                                    std::span<const std::uint32_t> positions);

/// Returns the batch indexes that are routed to `target` and also listed in `fresh`, the messages
/// not enqueued before. Both lists must be ascending. A target that lists no indexes receives the
/// entire batch.
std::vector<std::uint32_t> fresh_positions(const v1::QueueTarget& target,
                                           const std::vector<std::uint32_t>& fresh);

}  // namespace segue::node
