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

/// How many bytes of bodies are in the queues of virtual hosts. Of all that have a limit of them
/// each node is asked once a second, in one request; a virtual host that has as many as it may
/// takes no publishes until it has fewer. What is published between two looks goes beyond the
/// limit. A node that does not answer counts with what it said last. One thread.
class VhostUsage {
 public:
  VhostUsage(const CatalogView& catalog, NodeTable& nodes, NodeRequests& requests, const LoopTime& turn)
      : catalog_(catalog), nodes_(nodes), requests_(requests), turn_(turn) {}

  void on_tick();
  /// In the place of the route of a publish, while the virtual host is full; null while it is not.
  std::shared_ptr<const Route> refusal(std::string_view vhost) const {
    if (refusals_.empty()) return nullptr;
    const auto full = refusals_.find(vhost);
    return full == refusals_.end() ? nullptr : full->second;
  }
  /// Asks all nodes; `then` gets the bytes of each virtual host, in the order of `vhosts`, as those
  /// nodes have them that answered.
  void measure(const std::vector<std::string>& vhosts,
               std::function<void(const std::vector<std::uint64_t>& bytes)> then);

 private:
  /// Of a virtual host with a limit.
  struct Usage {
    std::map<std::string, std::uint64_t, std::less<>> by_node;
    std::uint64_t sum = 0;
  };

  void note(const std::string& vhost, const std::string& node, std::uint64_t bytes);
  void evaluate(const std::string& vhost, std::uint64_t bytes);

  const CatalogView& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  const LoopTime& turn_;
  TimePoint next_look_{};
  std::map<std::string, Usage, std::less<>> usages_;
  std::map<std::string, std::shared_ptr<const Route>, std::less<>> refusals_;
};

}  // namespace segue::router
