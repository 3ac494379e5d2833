#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_table.h"

namespace segue::router {

/// Reports other routers that have stopped or died to the catalog leader, which then deletes their
/// exclusive queues. A router does this because it hears from every node, and one node cannot tell
/// a dead router from a broken link (docs/decisions/0058). Not thread-safe.
class DepartedRouters {
 public:
  /// The references must outlive this object.
  DepartedRouters(std::string self, const TimeoutsConfig& timeouts, const CatalogView& catalog,
                  NodeTable& nodes, CatalogRequests& leader, const LoopTime& time, Logger& log);

  void on_node_up(const Node& node);
  void on_node_state(const Node& node);
  void on_tick();

  /// Returns the other routers that may be running, although no reachable node has a link to them.
  std::vector<std::string> out_of_reach() const;
  /// Returns how often a router has lost its last link to a reachable node. Every report of a node
  /// counts, so this includes a router that ran for only a moment.
  std::uint64_t disappearances() const { return disappearances_; }

 private:
  /// Returns how the router has ended, or nullopt if it may be alive.
  std::optional<v1::RouterGoneOp> judge(const std::string& router) const;
  bool needs_cleanup(const v1::RouterGoneOp& gone) const;

  const std::string self_;
  const Duration grace_;  // the time in which a live router reconnects
  const CatalogView& catalog_;
  NodeTable& nodes_;
  CatalogRequests& leader_;
  const LoopTime& time_;
  Logger& log_;
  std::map<std::string, TimePoint> state_at_;  // by node: when its latest state arrived
  std::map<std::string, TimePoint> seen_at_;   // by router: when a node last listed it
  std::set<std::string> linked_;               // the routers that a reachable node lists
  std::uint64_t disappearances_ = 0;
  TimePoint node_up_at_{};
  TimePoint next_check_{};
};

}  // namespace segue::router
