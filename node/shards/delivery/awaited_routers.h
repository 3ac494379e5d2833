#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "node/base/peer/peer_handler.h"
#include "segue/v1/delivery_state.pb.h"

namespace segue::node {

/// Knows which routers, or clients with a claim, may still restore consumers that a failure inside
/// the broker has removed.
/// Until they have, nobody else may take those consumers' roles (docs/decisions/0058).
///
/// A shard that starts without its previous leader's consumers waits for all routers. If the node
/// knows which consumers were removed, only their queues wait, and only for their router. No wait
/// ends while no router is connected, because the node itself is then cut off. Neither does a wait
/// for a router whose frames the node defers. Reactor thread only.
class AwaitedRouters {
 public:
  /// The longest wait of a shard, and the time that all routers get after the node was cut off.
  static constexpr Duration kMaxWait = std::chrono::seconds(5);
  /// How long a queue waits for its router. Longer than a router's maximum reconnect backoff.
  static constexpr Duration kReservation = std::chrono::seconds(3);
  /// How long a shard waits for a router whose link has just broken. Shorter than a failover, so
  /// that a router that dies together with a node causes no delay.
  static constexpr Duration kReconnect = std::chrono::seconds(1);

  /// `routers` is the number of routers in the cluster. `clock` must outlive this object.
  AwaitedRouters(std::size_t routers, const LoopTime& clock) : routers_(routers), clock_(clock) {}

  void expect_routers(std::size_t routers) { routers_ = routers; }
  void on_router_up(PeerId peer, const std::string& router);
  void on_router_lost(PeerId peer, LinkEnding ending);
  /// See PeerHandler::on_peer_deferred(). Ignores peers that are not routers.
  void on_router_deferred(PeerId peer, bool deferred);

  /// Makes the shard wait for all routers.
  void await_all(ShardId shard);
  /// Makes the queue wait for `router`, which had a consumer on it. `has_role` is true for the
  /// exclusive or single active consumer.
  void reserve(ShardId shard, QueueId queue, const std::string& router, bool has_role);
  /// Makes the queue wait for the router or claim that `reservation` names. A claim that is awaited
  /// already keeps its deadline.
  void reserve(ShardId shard, const v1::QueueReservation& reservation);
  /// Ends the wait for the claim of `holder`.
  void on_claimed(QueueId queue, const std::string& holder) {
    has_ended_ |= reservations_.erase({queue, holder}) > 0;
  }
  /// Records that the router has restored its consumers of the shards that `covers` accepts.
  void on_restored(PeerId peer, const std::function<bool(ShardId)>& covers);
  /// Ends the waits that are over. Returns true if any wait has ended since the previous call.
  bool end_waits();
  /// Ends the waits of a shard that stops serving, and records them in `state`.
  void move_to(ShardId shard, v1::DeliveryState& state);

  /// Returns true if a consumer that had a role on the queue may return.
  bool awaits_role(ShardId shard, QueueId queue) const {
    return awaits_all(shard) ||
           has_reservation(queue, [](const Reservation& one) { return one.has_role; });
  }
  /// Returns true if a new consumer must wait, because it could take or refuse a returning one's
  /// role.
  bool defers_consumer(ShardId shard, QueueId queue, bool is_exclusive) const {
    return awaits_all(shard) || has_reservation(queue, [is_exclusive](const Reservation& one) {
             return is_exclusive || (one.has_role && !one.admits_standbys);
           });
  }
  /// Returns true while the wait from await_all() lasts.
  bool awaits_all(ShardId shard) const { return shards_.contains(shard); }
  /// Returns true if the queue waits for the router or the claim with this id.
  bool is_reserved(QueueId queue, const std::string& id) const {
    return reservations_.contains({queue, id});
  }
  /// Returns true if a client may still claim a consumer of the queue.
  bool awaits_claim(QueueId queue) const {
    return has_reservation(queue, [](const Reservation& one) { return one.is_claim; });
  }
  /// Returns the reservation with its remaining time. Requires is_reserved().
  v1::QueueReservation describe(QueueId queue, const std::string& id) const;
  /// Returns the id of the router, or an empty string if `peer` is not one.
  std::string router_of(PeerId peer) const;

 private:
  struct ShardWait {
    TimePoint until;
    std::set<PeerId> pending = {};  // the connected routers that have yet to restore consumers
  };
  struct Reservation {
    ShardId shard;
    TimePoint until;
    bool has_role = false;
    bool admits_standbys = false;
    bool is_claim = false;
  };

  bool has_reservation(QueueId queue, const std::function<bool(const Reservation&)>& counts) const;
  /// Returns true if a router that is not connected may be about to connect.
  bool expects_connection() const;
  /// Gives the router another kReservation for everything that waits for it.
  void extend_waits(PeerId peer);

  std::size_t routers_;
  const LoopTime& clock_;
  std::map<PeerId, std::string> connected_;  // router ids
  std::set<PeerId> deferred_;                // a subset of `connected_`
  TimePoint connections_due_{};
  std::map<ShardId, ShardWait> shards_;
  std::map<std::pair<QueueId, std::string>, Reservation> reservations_;  // by queue and id
  bool has_ended_ = false;
};

}  // namespace segue::node
