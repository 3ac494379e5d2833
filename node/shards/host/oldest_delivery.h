#pragma once

#include "node/shards/damage_detector.h"
#include "node/shards/delivery/subscriptions.h"

namespace segue::node {

/// Finds a queue's oldest unsettled delivery, for its diagnosis. Reactor thread only.
class OldestDelivery {
 public:
  /// The references must outlive this object and its pending disk reads.
  OldestDelivery(DamageDetector& damage, QueueTable& queues, const Subscriptions& subscriptions,
                 PeerOutput& output)
      : damage_(damage), queues_(queues), subscriptions_(subscriptions), output_(output) {}

  /// Adds that delivery to the queue's status in `reply`, and sends the reply. May first have to
  /// read the message's key and id from the disk, unless `hides_keys` is set.
  void send_with_status(PeerId peer, const Queue& queue, v1::QueueReply reply, bool hides_keys);

 private:
  DamageDetector& damage_;
  QueueTable& queues_;
  const Subscriptions& subscriptions_;
  PeerOutput& output_;
};

}  // namespace segue::node
