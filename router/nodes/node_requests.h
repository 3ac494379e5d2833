#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "router/nodes/node_table.h"
#include "router/nodes/shard_routes.h"

namespace segue::router {

/// Sends queue requests to nodes. Completes each exactly once, with the node's reply or with an
/// error if the node is down or times out. A request about a replicated shard waits for a failover,
/// and is repeated unless it may already have removed messages. Not thread-safe.
class NodeRequests {
 public:
  /// Receives the reply and may move from it. `reply.error` is set on failure. `bodies` holds the
  /// message bodies of `reply.delivery`.
  using Callback = std::function<void(v1::QueueReply& reply, SharedBytes bodies)>;
  using Replies = std::map<std::string, v1::QueueReply>;  // by node id
  struct Options {
    /// If the node is down, wait for it until the timeout instead of failing immediately. After a
    /// reconnect, the request is resent if is_resendable() allows that.
    bool wait_for_node = false;
    /// Wait for the reply as long as the node is connected. A Get needs this, because discarding a
    /// late reply would discard the message in it.
    bool no_timeout = false;
  };

  NodeRequests(Duration timeout, ShardRoutes& routes, const LoopTime& time)
      : timeout_(timeout), routes_(routes), time_(time) {}

  /// Sends a request about a queue to the leader of its shard. The request follows a moving shard.
  /// Returns an id for forget(). On an immediate failure, runs `callback` and returns 0.
  std::uint64_t send(const ShardRoute& route, v1::QueueRequest request, CatalogIndex required_index,
                     Options options, Callback callback);
  /// Also sets the request's queue id. For a partitioned queue, see send_to_partitions().
  void send(const v1::QueueDefinition& queue, v1::QueueRequest request, CatalogIndex required_index,
            Options options, Callback callback);
  /// Sends a request about an entire node. Fails immediately if the node is down.
  void send(Node& node, v1::QueueRequest request, Callback callback);
  /// Sends such a request to every node, and calls `done` once each has replied or failed.
  void send_to_all(NodeTable& nodes, const v1::QueueRequest& request,
                   std::function<void(Replies&)> done);
  /// Abandons a request without running its callback. Does nothing if it has already completed.
  void forget(std::uint64_t id) { pending_.erase(id); }
  /// Runs the callback for `reply`. `bodies` holds the message bodies of its delivery.
  void on_reply(Node& node, v1::QueueReply& reply, SharedBytes bodies);
  /// Sends the waiting requests whose node or shard has become available.
  void send_waiting();
  void on_route_switched(const ShardRoute& route);
  void on_node_down(Node& node);
  void on_tick();
  std::size_t pending() const { return pending_.size(); }

 private:
  struct Pending {
    Node* node;
    const ShardRoute* route;  // null for a request to the entire node
    v1::QueueRequest request;
    CatalogIndex required_index;
    Options options;
    Callback callback;
    TimePoint deadline{};
    bool sent = false;

    /// Returns why the request cannot be sent.
    std::string problem() const {
      return route != nullptr ? route->problem() : node->unreachable();
    }
  };

  std::uint64_t add(Pending pending);
  static void send_if_possible(Pending& pending);
  /// Returns true if a request without `wait_for_node` should still wait for its route.
  bool awaits_route(const Pending& pending) const;
  bool has_expired(const Pending& pending) const;
  void fail(std::uint64_t id, const Callback& callback, std::string text);

  const Duration timeout_;
  ShardRoutes& routes_;
  const LoopTime& time_;
  std::uint64_t next_id_ = 1;
  std::map<std::uint64_t, Pending> pending_;
};

}  // namespace segue::router
