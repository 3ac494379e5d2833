#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "common/catalog/catalog_state.h"
#include "router/nodes/node_table.h"
#include "router/nodes/shard_leaders.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Where the traffic of one shard goes.
struct ShardRoute {
  enum class Phase {
    kOpen,
    kLeaving,  // the shard has moved, but output from `node` may still arrive
    kJoining,  // waiting for `node` to serve the shard
  };

  ShardId shard{};
  const ShardLeaders* leaders = nullptr;
  std::string node_id{};
  Node* node = nullptr;  // null only until the router has a link to the shard's first leader
  Phase phase = Phase::kOpen;
  TimePoint paused_at{};  // when the route last stopped being open

  bool paused() const { return phase != Phase::kOpen; }
  bool usable() const { return !paused() && node != nullptr && node->up; }
  const Leadership& leadership() const { return leaders->leadership(shard); }
  /// Returns the reason why the route is not usable.
  std::string problem() const;
};

using RouteFilter = std::function<bool(const ShardRoute&)>;

/// Follows each shard from leader to leader, so that nothing sent to it is lost or reordered
/// (docs/decisions/0032). A route pauses when its node returns something unexecuted, or when the
/// shard has a new epoch. Consumer commands and settles then wait here. Publishes and requests
/// wait with their owners, which keep them until they are answered anyway. Not thread-safe.
class ShardRoutes {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    /// Called when `route.node` has changed. The previous node sends no more replies.
    virtual void on_route_switched(const ShardRoute& route) = 0;
    /// Called when the shard has lost this router's consumers and requeued their deliveries.
    virtual void on_consumers_lost(const ShardRoute& route) = 0;
    /// Called when waiting publishes and requests must be sent.
    virtual void on_route_opened(const ShardRoute& route) = 0;
  };

  /// `max_deferred_bytes` limits the waiting commands and settles of all routes. A route that
  /// exceeds it gives up its subscriptions, as after a link failure. The references must outlive
  /// this object.
  ShardRoutes(std::uint64_t max_deferred_bytes, const CatalogState& catalog,
              const ShardLeaders& leaders, NodeTable& nodes, const LoopTime& time,
              Listener& listener)
      : max_deferred_bytes_(max_deferred_bytes),
        catalog_(catalog),
        leaders_(leaders),
        nodes_(nodes),
        time_(time),
        listener_(listener) {}

  /// Returns the shard's route, which stays valid for this object's lifetime.
  const ShardRoute& of(ShardId shard);
  const ShardRoute& of(const v1::QueueDefinition& queue) {
    return of(ShardId(static_cast<std::uint16_t>(queue.shard())));
  }

  /// Returns the shards in use whose traffic does not go to `node` at the moment.
  std::vector<ShardId> not_open_to(const Node& node) const;

  /// Sends the item now, or when the route reopens. Drops it if the node is down.
  void send(const ShardRoute& route, v1::ConsumerCommand command, CatalogIndex required_index = {});
  /// See NodeOutbox::settle() for `max_waiting`.
  void send(const ShardRoute& route, v1::PeerSettle settle, std::uint64_t max_waiting = 0);

  /// Pauses the route because its node has reported that it is not serving the shard.
  void on_not_leader(const ShardRoute& route);
  /// Takes back a command or settle that `node` returned. Returns false for any other event.
  bool take_returned(const Node& node, const v1::ConsumerEvent& event);
  /// Handles the reply to a ShardAttach request. Returns false for any other reply.
  bool take_reply(const Node& node, const v1::QueueReply& reply);
  /// Redirects the routes whose leader has changed. Call after each update of ShardLeaders.
  void follow_leaders();
  /// Resets the link to a replaced leader that does not answer.
  void on_tick();
  void on_node_up(Node& node);
  /// Call after the users of the routes have handled the failure.
  void on_node_down(const Node& node);

 private:
  using Item = std::variant<v1::ConsumerCommand, v1::PeerSettle>;
  struct Entry : ShardRoute {
    std::uint64_t epoch = 0;
    TimePoint left_at{};  // when STEP_LEAVE was sent
    /// While paused: the link that the consumers were last used on, or 0 if they were given up.
    std::uint64_t link_id = 0;
    std::vector<Item> returned{};  // older than everything in `deferred`
    std::vector<Item> deferred{};
    std::uint64_t deferred_bytes = 0;
  };

  Entry* find(const Node& node, std::uint64_t shard);
  void pause(Entry& route, ShardRoute::Phase phase);
  /// Appends `item` to `items`, which is one of the route's two lists. Gives up the route's
  /// subscriptions if all routes together then exceed `max_deferred_bytes`.
  void defer(Entry& route, std::vector<Item>& items, Item item);
  void clear_deferred(Entry& route);
  void request(const Entry& route, v1::ShardAttach::Step step);
  void switch_node(Entry& route);
  void on_joined(Entry& route, bool consumers_kept);
  void open(Entry& route);

  const std::uint64_t max_deferred_bytes_;
  const CatalogState& catalog_;
  const ShardLeaders& leaders_;
  NodeTable& nodes_;
  const LoopTime& time_;
  Listener& listener_;
  std::uint64_t deferred_bytes_ = 0;
  std::map<ShardId, Entry> routes_;  // only the shards that this router has used
};

}  // namespace segue::router
