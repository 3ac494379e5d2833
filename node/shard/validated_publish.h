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
  /// Each message's producer sequence number, in ascending order. May be empty, which means that
  /// the numbers are consecutive from `seqs.first`.
  std::vector<std::uint64_t> listed_seqs;
  NumberRange seqs;  // the lowest and highest producer sequence
};

/// Parses and validates a publish: its batch, its producer sequence numbers, and the batch indexes
/// listed for each target queue. On failure, returns a FRAME_ERROR that names the invalid field.
Result<ValidatedPublish> check_publish(const v1::ShardPublish& publish, SharedBytes bodies,
                                       MemoryBudget& memory);

/// Returns the producer sequences of the messages at `positions` (all if empty), as ranges.
std::vector<NumberRange> seq_ranges(const ValidatedPublish& publish,
                                    std::span<const std::uint32_t> positions);

/// Returns the batch indexes of the new messages that are routed to `target`. `fresh` lists the
/// batch's new messages: those not enqueued before. A target that lists no indexes receives the
/// entire batch. Both lists must be ascending.
std::vector<std::uint32_t> fresh_positions(const v1::QueueTarget& target,
                                           const std::vector<std::uint32_t>& fresh);

}  // namespace segue::node
