#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "common/protocol/message_batch.h"
#include "node/dedupe/dedupe_limits.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

// The decoded commands of a shard's log. See common/proto/segue/v1/shard_log.proto for the
// encoding.

struct EnqueueTarget {
  QueueId queue;
  Sequence first;
  std::vector<std::uint32_t> positions;  // indexes into the batch; empty means all
  /// Unless 0, records that the queue's messages up to this sequence may be delivered. After a
  /// restart, those messages are flagged as redelivered.
  Sequence mark;
  DedupeLimits dedupe{};                // the queue's deduplication limits, if enabled
  std::uint64_t first_dead_number = 0;  // if not 0, the messages are enqueued as dead letters

  std::uint32_t count(const MessageBatch& batch) const {
    return positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
  }
};

struct QueueRanges {
  QueueId queue;
  std::vector<NumberRange> sequences;
  std::int64_t retry_at_ms = 0;  // requeues only: end of the backoff, or 0 for none
};

struct EnqueueCommand {
  std::int64_t time_ms = 0;
  std::string producer_id;  // empty disables producer deduplication
  std::uint64_t producer_session = 0;
  std::uint64_t settled_below = 0;
  std::vector<NumberRange> seqs;
  std::vector<EnqueueTarget> targets;
  MessageBatchPtr batch;  // null if the command only records producer sequence numbers
  /// If not empty, the delayed messages that this command enqueues because they are due. It also
  /// removes them from the sub-queue where they waited.
  QueueRanges taken{};
};

struct SettleCommand {
  std::vector<QueueRanges> queues;
};

struct RequeueCommand {
  std::vector<QueueRanges> queues;
};

struct DeleteQueueCommand {
  QueueId queue;
};

struct DeliveryMarkCommand {
  QueueId queue;
  Sequence mark;
  bool had_consumer = false;  // records that an auto-delete queue has had a consumer
};

struct DeadRanges {
  QueueId queue;
  std::uint64_t first_number = 0;  // dead-letter number of the first message; the rest count up
  std::vector<NumberRange> sequences;
};

struct DeadLetterCommand {
  std::int64_t time_ms = 0;
  v1::DeadReason reason = v1::DEAD_REASON_UNSPECIFIED;
  std::vector<DeadRanges> queues;
};

using ShardCommand = std::variant<EnqueueCommand, SettleCommand, RequeueCommand, DeleteQueueCommand,
                                  DeliveryMarkCommand, DeadLetterCommand>;

/// Serializes `command` for the log. The result excludes message bodies.
std::string encode_command(const ShardCommand& command);
/// Parses and validates a command, so that it is safe to apply. Returns CORRUPTION if it is
/// invalid.
Result<ShardCommand> decode_command(const SharedBytes& command, SharedBytes bodies);

}  // namespace segue::node
