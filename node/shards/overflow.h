#pragma once

#include <cstdint>
#include <vector>

#include "common/messages/message_batch.h"
#include "node/queues/queue_table.h"
#include "node/shards/log/shard_commands.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Enforces the length limits of a reject-publish queue, and the limit on the keys of a last-value
/// queue. Uncommitted messages count toward them.
///
/// `positions` lists the messages to check, as indexes into the batch of `keys`. An empty list
/// means the entire batch. Messages that do not fit are moved to `refused`. Returns false if none
/// fits. With `in_order`, all messages after a refused one are refused too.
bool refuse_overflow(Queue& queue, BatchKeys& keys, bool in_order,
                     std::vector<std::uint32_t>& positions, std::vector<std::uint32_t>& refused);

/// Returns the total body size of the messages at `positions` in `batch`. An empty list means the
/// entire batch.
std::uint64_t body_bytes_at(const MessageBatch& batch, const std::vector<std::uint32_t>& positions);

/// Releases the queue capacity that was reserved for the messages of `target` while they awaited
/// commit. Call when their enqueue commits or is abandoned.
void release_proposed(Lane& lane, const EnqueueTarget& target, const MessageBatch& batch);

/// Returns the error for a producer whose messages the queue has refused: QUEUE_FULL, or
/// RESOURCE_ERROR if the cause is the virtual host's max_bytes.
v1::Error overflow_error(const Queue& queue);

}  // namespace segue::node
