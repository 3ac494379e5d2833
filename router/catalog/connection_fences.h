#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "common/base/cluster_clock.h"
#include "common/base/loop_time.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_requests.h"

namespace segue::router {

/// Reports the fences of this router's connections to all nodes, and again whenever a link comes
/// up. The nodes then refuse the writes of older connections with the same client ids. See
/// docs/design/mqtt.md. Not thread-safe.
class ConnectionFences {
 public:
  struct Options {
    /// How many connections are still reported after they have ended.
    std::size_t max_ended;
    /// Limits await_catalog().
    Duration catalog_timeout;
  };
  struct Parts {
    NodeTable& nodes;
    NodeRequests& requests;
    CatalogView& catalog;
    CatalogLeaderTracker& leader;
    CatalogRequests& catalog_requests;
  };
  using Done = std::function<void(const v1::Error& error)>;

  /// The references must outlive this object.
  ConnectionFences(Options options, const Clock& clock, const Parts& parts, const LoopTime& time)
      : options_(options), clock_(clock), parts_(parts), time_(time) {}

  /// Returns the clock from which the epochs are taken.
  ClusterClock& clock() { return clock_; }

  /// Reports a connection on the next tick, or in this loop iteration if that `is_urgent`. Calls
  /// `on_outdated` if a node knows a newer one. That callback must not call this object or the
  /// session core.
  void add(const v1::Fence& fence, bool is_urgent, std::function<void()> on_outdated);
  /// Records that a connection has ended. Does nothing if it was not added.
  void remove(const v1::Fence& fence);
  void on_tick() { report_new(); }
  void end_iteration() {
    if (has_urgent_) report_new();
  }
  void on_node_up(Node& node);

  /// Returns true if the catalog leader may hold a change whose request has long been given up.
  bool is_catalog_slow() const {
    const Node* const leader = parts_.leader.leader();
    return leader != nullptr && leader->state.catalog_is_slow();
  }
  /// Calls `done`, possibly at once, when this router's catalog has every change that the earlier
  /// connections will ever make. `error` is then unset. Unless `needs_leader`, it does not wait
  /// while the catalog has no leader.
  void await_catalog(const v1::Fence& fence, bool needs_leader, Done done);

 private:
  using Key = std::pair<std::uint64_t, std::string>;  // the epoch and the key of a fence

  void report_new();
  void report(Node& node, const v1::RaiseFences& fences);
  void send_barrier(const v1::Fence& fence, bool needs_leader, TimePoint deadline, Done done);

  const Options options_;
  ClusterClock clock_;
  const Parts parts_;
  const LoopTime& time_;
  std::map<Key, std::function<void()>> open_;
  std::deque<Key> ended_;
  v1::RaiseFences unreported_;
  bool has_urgent_ = false;
};

}  // namespace segue::router
