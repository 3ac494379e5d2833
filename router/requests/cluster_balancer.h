#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <string>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/requests/cluster_report.h"

namespace segue::router {

/// Gathers the nodes' reports for the planner, and starts the rounds of automatic balancing. The
/// catalog leader decides each round. Not thread-safe. See docs/design/balancing.md.
class ClusterBalancer {
 public:
  struct Parts {
    CatalogView& catalog;
    NodeTable& nodes;
    NodeRequests& node_requests;
    CatalogRequests& catalog_requests;
    const ClusterReport& report;
    const LoopTime& time;
    Logger& log;
  };

  using Collected = std::function<void(v1::ChangeClusterOp&)>;

  /// The objects in `parts` must outlive this object.
  ClusterBalancer(const ClusterConfig& config, std::string router_id, Parts parts);

  /// Calls `done` with an operation that has the reports of the nodes that answered, but no change.
  void collect(Collected done);
  /// Like collect(), but gives the nodes a few seconds to measure shards that have just moved.
  /// Without their loads, a rebalance would relieve no node.
  void collect_measured(Collected done);
  /// Adds the shards' loads and the advice to `status`. `reader` may be null.
  void describe(const v1::ChangeClusterOp& collected, const Principal* reader,
                v1::ClusterStatusOk& status) const;
  /// Starts a round if one is due and `is_in_charge` returns true. One router should be in charge.
  void on_tick(const std::function<bool()>& is_in_charge);

 private:
  /// A call of collect_measured() that will ask the nodes again at `due`.
  struct Retry {
    TimePoint due;
    TimePoint deadline;
    Collected done;
  };

  void collect_measured_until(TimePoint deadline, Collected done);
  bool is_on() const { return parts_.report.automatic_moves().is_on == true; }
  std::chrono::milliseconds period() const { return parts_.report.automatic_moves().period; }
  void submit_round(v1::ChangeClusterOp& collected);
  void log_move(const v1::PlannedMove& move) const;

  const std::string router_id_;
  const std::uint64_t default_bytes_per_second_;
  const Parts parts_;
  TimePoint last_round_{};
  bool runs_round_ = false;
  std::deque<Retry> retries_;  // earliest first
};

}  // namespace segue::router
