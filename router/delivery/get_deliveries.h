#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <unordered_map>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "router/delivery/consumer.h"
#include "router/nodes/shard_routes.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Tracks the unsettled messages that one session fetched with Get. Nodes number these deliveries
/// per queue, but the client sees one series of delivery tags for all queues. This class maps each
/// tag to its queue and the node's delivery number. Not thread-safe.
class GetDeliveries {
 public:
  /// The acks, rejects and requeues from one client Settle frame that concern a single queue.
  struct Part {
    Subscription* subscription;
    v1::Settle settle;  // with the node's delivery numbers
  };
  struct Settled {
    std::vector<Part> parts;
    std::string invalid;
  };

  Subscription* find(QueueId queue);
  Subscription& add(SessionId session, QueueId queue, ConsumerId id, const ShardRoute& route);
  const std::map<QueueId, Subscription>& subscriptions() const { return subscriptions_; }

  /// The ids of Get requests that await a node's reply.
  std::set<std::uint64_t> pending_requests;
  /// The number of Get requests that wait in the router, because the queue's next message is large
  /// and a session fetches only one large message at a time. See GetPath.
  std::size_t waiting_requests = 0;

  /// Records a delivery, and returns the tag to give to the client, or 0 with `no_ack`. Requires a
  /// number above `subscription.delivered`.
  std::uint64_t delivered(Subscription& subscription, const v1::NodeDelivery& delivery, bool no_ack,
                          TimePoint now);
  std::size_t unsettled() const { return tags_.size(); }
  /// Returns the tags of the unsettled deliveries from `queue` that have the node's `numbers`.
  RangeSet tags_of(QueueId queue, const RangeSet& numbers) const;
  Settled settle(const v1::Settle& settle);

 private:
  struct Delivery {
    QueueId queue;
    std::uint64_t number;
  };

  void settle_one(const Delivery& delivery, const v1::SettledTags& settled, Settled& result);

  std::map<QueueId, Subscription> subscriptions_;
  std::map<std::uint64_t, Delivery> tags_;
  std::uint64_t last_tag_ = 0;
};

}  // namespace segue::router
