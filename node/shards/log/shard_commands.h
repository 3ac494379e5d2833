#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "common/messages/message_batch.h"
#include "node/queues/dedupe/dedupe_limits.h"
#include "node/queues/messages/requeue_kind.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

// The decoded commands of a shard's log. See common/proto/segue/v1/shard_log.proto for the
// encoding.

struct EnqueueTarget {
  QueueId queue;
  Sequence first;
  /// The batch indexes of the messages that go to this queue. If empty, the whole batch does.
  std::vector<std::uint32_t> positions;
  /// Allows the queue to deliver messages up to this sequence number. After a restart, those
  /// messages are flagged as redelivered. 0 keeps the previous limit.
  Sequence watermark;
  DedupeLimits dedupe{};  // the queue's deduplication limits, if enabled
  /// Nonzero if the messages are dead-lettered at once because the queue is full. Each queue
  /// numbers its dead letters, and the first of these messages gets this number.
  std::uint64_t first_dead_number = 0;
  /// The queue's x-message-ttl or kNoExpiration, if the leader knew it. The messages keep this TTL.
  std::optional<std::int64_t> ttl_ms = {};

  std::uint32_t count(const MessageBatch& batch) const {
    return positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
  }
  Sequence last(const MessageBatch& batch) const { return first.next(count(batch) - 1); }
};

struct QueueRanges {
  QueueId queue;
  std::vector<NumberRange> sequences;
  /// The time at which requeued messages may be delivered again, or 0 for immediately. Used only in
  /// a RequeueCommand.
  std::int64_t retry_at_ms = 0;
  RequeueKind kind = RequeueKind::kFailure;  // also used only in a RequeueCommand
};

/// A message that a full queue refused while other queues accepted it.
struct PartialRefusal {
  std::uint64_t seq = 0;  // the producer's sequence number
  QueueId queue;
};

struct EnqueueCommand {
  std::int64_t time_ms = 0;
  std::string producer_id;  // empty disables producer deduplication
  std::uint64_t producer_epoch = 0;
  std::uint64_t settled_below = 0;
  std::vector<NumberRange> seqs;
  std::vector<EnqueueTarget> targets;
  MessageBatchPtr batch;  // null if the command only records producer sequence numbers
  /// The delayed messages to remove from the sub-queue where they waited. Set only if this command
  /// enqueues messages that have become due.
  QueueRanges taken{};
  std::vector<PartialRefusal> refusals = {};
  /// True if the leader's queues have the messages already. Not part of the encoding.
  bool was_unlogged = false;
  std::uint64_t generation = 0;  // see ShardLeader::set_generation()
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

struct DeliveryWatermarkCommand {
  QueueId queue;
  Sequence watermark;
  /// True once an auto-delete queue has had a consumer. Only then may it be deleted automatically.
  bool had_consumer = false;
  /// If `reader` is not empty, stores the position of this named reader of a stream.
  std::string reader{};
  Sequence position{};           // 0 deletes the stored position
  std::uint64_t generation = 0;  // see ShardLeader::set_generation()
};

struct DeadRanges {
  QueueId queue;
  /// Each queue numbers its dead letters, so that resent ones can be deduplicated. The messages in
  /// `sequences` get consecutive numbers, starting with this one.
  std::uint64_t first_number = 0;
  std::vector<NumberRange> sequences;
};

struct DeadLetterCommand {
  std::int64_t time_ms = 0;
  v1::DeadReason reason = v1::DEAD_REASON_UNSPECIFIED;
  std::vector<DeadRanges> queues;
  std::string error = {};
};

/// Records that the leader has stopped serving in order to move the shard.
struct SealCommand {
  std::uint64_t copy = 0;            // the id of the move's target copy
  std::uint64_t record_version = 0;  // the version of the shard's placement record

  bool operator==(const SealCommand&) const = default;
};

/// Records that a leader is serving in the placement epoch `epoch`, and lifts any seal.
struct EpochStartCommand {
  std::uint64_t epoch = 0;
};

/// Records a change of a replicated shard's record.
struct PlacementCommand {
  v1::ReplicaSet record;
};

/// Carries an entry of the catalog's log.
struct CatalogCommand {
  std::uint64_t index = 0;
  std::string entry;  // a serialized v1::CatalogEntry
};

using ShardCommand = std::variant<EnqueueCommand, SettleCommand, RequeueCommand, DeleteQueueCommand,
                                  DeliveryWatermarkCommand, DeadLetterCommand, SealCommand,
                                  EpochStartCommand, PlacementCommand, CatalogCommand>;

/// Serializes `command` for the log. The result excludes message bodies.
std::string encode_command(const ShardCommand& command);
/// Parses and validates a command, so that it is safe to apply. Returns CORRUPTION if it is
/// invalid.
Result<ShardCommand> decode_command(const SharedBytes& command, SharedBytes bodies);

}  // namespace segue::node
