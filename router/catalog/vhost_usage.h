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

/// Enforces the max_bytes limit of virtual hosts.
///
/// Polls each node with a single request: once per second, or on every tick while clients publish
/// to a limited virtual host. Publishes between two polls can exceed the limit. If a node does not
/// reply, its last reported value is used. Not thread-safe.
class VhostUsage {
 public:
  struct Bytes {
    std::uint64_t bodies = 0;
    std::uint64_t stored = 0;  // everything that counts towards max_bytes
  };

  VhostUsage(const CatalogView& catalog, NodeTable& nodes, NodeRequests& requests,
             const LoopTime& time)
      : catalog_(catalog), nodes_(nodes), requests_(requests), time_(time) {}

  void on_tick();
  /// Stops counting the bytes that a removed node has reported.
  void forget_node(const std::string& node);
  /// If the virtual host has reached its max_bytes, returns a Route whose `status` is the error for
  /// rejecting publishes. Otherwise returns null.
  std::shared_ptr<const Route> refusal(std::string_view vhost) const {
    const auto usage = usages_.find(vhost);
    if (usage == usages_.end()) return nullptr;
    has_publishes_ = true;
    return usage->second.refusal;
  }
  /// Returns true if the virtual host stores more than twice its max_bytes.
  bool is_overdrawn(const std::string& vhost) const;
  /// Queries all nodes and passes each virtual host's total bytes to `callback`, in the order of
  /// `vhosts`. Nodes that do not reply are left out of the totals.
  void measure(const std::vector<std::string>& vhosts,
               std::function<void(const std::vector<Bytes>& bytes)> callback);

 private:
  /// The stored bytes of one virtual host that has a limit.
  struct Usage {
    std::map<std::string, std::uint64_t, std::less<>> by_node;
    std::uint64_t sum = 0;
    std::shared_ptr<const Route> refusal;  // null unless the limit is reached
  };

  void record(const std::string& vhost, const std::string& node, std::uint64_t bytes);
  void poll(Node& node, const std::shared_ptr<const std::vector<std::string>>& vhosts);

  const CatalogView& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  const LoopTime& time_;
  TimePoint next_poll_{};
  std::map<std::string, Usage, std::less<>> usages_;
  mutable bool has_publishes_ = false;  // to a limited virtual host, since the last poll
};

}  // namespace segue::router
