#pragma once

#include "node/shards/damage_detector.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/failure_reasons.h"

namespace segue::node {

/// Finds the messages that a queue's diagnosis names: its oldest unsettled delivery, a message that
/// keeps timing out, and a few whose retry backoff blocks their keys. Reactor thread only.
class OldestDelivery {
 public:
  /// The references must outlive this object and its pending disk reads.
  OldestDelivery(DamageDetector& damage, QueueTable& queues, Subscriptions& subscriptions,
                 PeerOutput& output)
      : damage_(damage), queues_(queues), subscriptions_(subscriptions), output_(output) {}

  /// Returns the queue's message that reaches the consumer timeout again and again, if any.
  std::optional<TimeoutHistory::Entry> find_timeout_loop(const Queue& queue,
                                                         const storage::MessageStore& disk) {
    return subscriptions_.timeouts().find_loop(queue, queues_, disk, subscriptions_.now());
  }
  /// Adds those messages to the queue's status in `reply`, and sends the reply. May first have to
  /// read their keys and ids from the disk. `request` specifies whether to diagnose the queue, and
  /// whether to name messages. `reasons` belongs to the queue's shard.
  void send_with_status(PeerId peer, const Queue& queue, const v1::QueueStatus& request,
                        const storage::MessageStore& disk, const FailureReasons& reasons,
                        v1::QueueReply reply);

 private:
  DamageDetector& damage_;
  QueueTable& queues_;
  Subscriptions& subscriptions_;
  PeerOutput& output_;
};

}  // namespace segue::node
