#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/protocol/message_batch.h"
#include "node/log/shard_commands.h"
#include "node/queue/queue_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Applies the limits of a reject-publish queue, counting uncommitted messages as present. Moves
/// the messages that do not fit from `positions` (indexes into `batch`; all if empty) to `refused`.
/// Returns false if none fits.
bool refuse_overflow(const HostedQueue& hosted, const MessageBatch& batch,
                     std::vector<std::uint32_t>& positions, std::vector<std::uint32_t>& refused);

/// Returns the body bytes of the messages at `positions` (all if empty).
std::uint64_t body_bytes_at(const MessageBatch& batch, const std::vector<std::uint32_t>& positions);

/// Subtracts the messages of `target` from the uncommitted totals used to enforce the queue's
/// length limits. Call when their enqueue commits or is abandoned.
void release_proposed(Lane& lane, const EnqueueTarget& target, const MessageBatch& batch);

/// Returns the QUEUE_FULL error that the producer receives.
v1::Error overflow_error(const HostedQueue& hosted);

/// Remembers messages that some queues of a shard accepted and others refused, so that a resend
/// gets the same refusal. Kept only in memory: a crash between the commit and the confirm loses the
/// refusal. Reactor thread only.
class PartialRefusals {
 public:
  void add(const std::string& producer, std::uint64_t seq, QueueId queue);
  /// Returns the queues that refused the message, or null.
  const std::vector<QueueId>* find(const std::string& producer, std::uint64_t seq) const;
  /// Drops the entries below `seq`, whose confirms the producer has received.
  void forget_below(const std::string& producer, std::uint64_t seq);
  bool empty() const { return producers_.empty(); }

 private:
  std::map<std::string, std::map<std::uint64_t, std::vector<QueueId>>> producers_;
};

}  // namespace segue::node
