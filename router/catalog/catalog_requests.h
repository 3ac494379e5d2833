#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/base/clock.h"
#include "common/base/loop_time.h"
#include "common/base/random.h"
#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "router/nodes/catalog_leader_tracker.h"
#include "segue/v1/catalog.pb.h"

namespace segue::router {

/// Returns the running nodes that refuse publishes.
RefusingNodes refusing_nodes(const NodeTable& nodes);

/// Sends catalog operations to the catalog leader and completes each exactly once.
///
/// While the leader is down, operations wait briefly for it. A declare or bind that changes nothing
/// succeeds locally, so applications that redeclare their topology can still start. Operations are
/// idempotent and are resent after reconnecting to the leader. Not thread-safe.
class CatalogRequests {
 public:
  /// Receives the result. `outcome.error` is set on failure.
  using Callback = std::function<void(v1::CatalogOutcome& outcome)>;

  /// An operation waits up to `leader_wait` for the leader to become available, or longer if a
  /// failover may be under way. Once sent, it waits up to `timeout` for the reply.
  CatalogRequests(NodeTable& nodes, CatalogLeaderTracker& tracker, const CatalogState& catalog,
                  Random& random, Duration leader_wait, Duration timeout, const LoopTime& time)
      : nodes_(nodes),
        tracker_(tracker),
        catalog_(catalog),
        rules_(random),
        leader_wait_(leader_wait),
        timeout_(timeout),
        time_(time) {}

  /// Sends `operation` to the catalog leader and passes the result to `callback`.
  ///
  /// With `no_op_only`, nothing is sent. A declare or bind that changes nothing succeeds, and any
  /// other operation fails with CATALOG_UNAVAILABLE.
  void send(v1::CatalogOperation operation, Callback callback, bool no_op_only = false);
  void on_reply(const Node& node, v1::CatalogReply& reply);
  /// Sends the waiting operations if there is a leader. Call when a node may have become one.
  void send_waiting();
  void on_node_down(Node& node);
  void on_tick();
  std::size_t pending() const { return pending_.size(); }
  /// While set, the leader is asked to refuse operations that create objects.
  void set_short_of_memory(bool is_short) { short_of_memory_ = is_short; }

 private:
  struct Pending {
    v1::CatalogRequest request;
    Callback callback;
    Node* sent_to;  // null while waiting for a leader
    TimePoint deadline;
    int links_lost;  // how often the link failed while the leader may have had the request
    bool may_be_applied = false;
    std::optional<TimePoint> replaced_at = {};  // when another node than `sent_to` was seen to lead
  };

  TimePoint leader_deadline() const;
  /// Resets the link to a replaced leader that blocks the oldest operation.
  void abandon_former_leader(const Node& leader);
  void send_to(Node& leader, Pending& pending);
  /// Takes `pending` from a node that is down or no longer leads, to wait for the next leader.
  void take_back(Pending& pending, Interruption why);
  /// Returns the outcome of a declare or bind that changes nothing, or nullopt for any other
  /// operation.
  std::optional<v1::CatalogOutcome> no_op_outcome(const v1::CatalogOperation& operation);

  NodeTable& nodes_;
  CatalogLeaderTracker& tracker_;
  const CatalogState& catalog_;
  CatalogRules rules_;
  const Duration leader_wait_;
  const Duration timeout_;
  const LoopTime& time_;
  std::uint64_t next_id_ = 1;
  bool short_of_memory_ = false;
  std::map<std::uint64_t, Pending> pending_;
};

}  // namespace segue::router
