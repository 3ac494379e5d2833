#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"

namespace segue::router {

/// Enforces the max_bytes limit of virtual hosts, which counts queued message bodies.
///
/// Polls each node once per second with a single request, so publishes between two polls can exceed
/// the limit. If a node does not reply, its last reported value is used. Not thread-safe.
class VhostUsage {
 public:
  VhostUsage(const CatalogView& catalog, NodeTable& nodes, NodeRequests& requests,
             const LoopTime& time)
      : catalog_(catalog), nodes_(nodes), requests_(requests), time_(time) {}

  void on_tick();
  /// Stops counting the bytes that a removed node has reported.
  void forget_node(const std::string& node);
  /// If the virtual host has reached its max_bytes, returns a Route whose `status` is the error for
  /// rejecting publishes. Otherwise returns null.
  std::shared_ptr<const Route> refusal(std::string_view vhost) const {
    if (refusals_.empty()) return nullptr;
    const auto full = refusals_.find(vhost);
    return full == refusals_.end() ? nullptr : full->second;
  }
  /// Queries all nodes and passes each virtual host's total bytes to `callback`, in the order of
  /// `vhosts`. Nodes that do not reply are left out of the totals.
  void measure(const std::vector<std::string>& vhosts,
               std::function<void(const std::vector<std::uint64_t>& bytes)> callback);

 private:
  /// The queued bytes of one virtual host that has a limit.
  struct Usage {
    std::map<std::string, std::uint64_t, std::less<>> by_node;
    std::uint64_t sum = 0;
  };

  void record(const std::string& vhost, const std::string& node, std::uint64_t bytes);
  void evaluate(const std::string& vhost, std::uint64_t bytes);

  const CatalogView& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  const LoopTime& time_;
  TimePoint next_poll_{};
  std::map<std::string, Usage, std::less<>> usages_;
  std::map<std::string, std::shared_ptr<const Route>, std::less<>> refusals_;
};

}  // namespace segue::router
