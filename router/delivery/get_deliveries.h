#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <unordered_map>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "router/nodes/shard_routes.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Tracks the unsettled messages that one session fetched with Get. Nodes number these deliveries
/// per queue, but the client sees one series of delivery tags for all queues. This class maps each
/// tag to its queue and the node's delivery number. Not thread-safe.
class GetDeliveries {
 public:
  struct Subscription {
    ConsumerId id;
    const ShardRoute* route = nullptr;
    /// Counts the failures of the connection to the node. Used to detect acks for deliveries from
    /// an earlier connection, because the node restarts its delivery numbers at 1.
    std::uint64_t incarnation = 0;
  };
  /// The acks, rejects and requeues from one client Settle frame that concern a single queue.
  struct Part {
    const ShardRoute* route;
    v1::PeerSettle settle;
  };
  struct Delivery {
    QueueId queue;
    std::uint64_t incarnation;
    std::uint64_t number;
  };
  struct Settled {
    std::vector<Part> parts;
    bool stale = false;
    std::string invalid;
  };

  Subscription* find(QueueId queue);
  Subscription& add(QueueId queue, ConsumerId id, const ShardRoute& route);
  const std::map<QueueId, Subscription>& subscriptions() const { return subscriptions_; }

  /// The ids of Get requests that await a node's reply.
  std::set<std::uint64_t> pending_requests;
  /// The number of Get requests that wait in the router, because the queue's next message is large
  /// and a session fetches only one large message at a time. See GetPath.
  std::size_t waiting_requests = 0;

  /// Records the node's delivery `number` and returns the delivery tag to give to the client.
  std::uint64_t delivered(const Subscription& subscription, QueueId queue, std::uint64_t number);
  std::size_t unsettled() const { return tags_.size(); }
  /// Returns the tags of the unsettled deliveries that `selects` accepts, except the lost ones.
  RangeSet tags_of(const std::function<bool(const Delivery&)>& selects) const;
  Settled settle(const v1::Settle& settle);
  /// Invalidates the deliveries made over the selected routes.
  void on_lost(const RouteFilter& lost);

 private:
  void settle_one(const Delivery& delivery, const v1::SettledTags& settled, Settled& result);

  std::map<QueueId, Subscription> subscriptions_;
  std::map<std::uint64_t, Delivery> tags_;
  std::uint64_t last_tag_ = 0;
};

}  // namespace segue::router
