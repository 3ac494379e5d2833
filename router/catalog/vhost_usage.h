#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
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
/// to a limited virtual host. Between two polls, only publishes to one queue, or through other
/// routers, can exceed the limit. If a node does not reply, its last reported value is used. Not
/// thread-safe.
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
  bool is_limited(std::string_view vhost) const;
  /// Checks a message that takes `bytes` in all its queues together, in addition to `accepted`
  /// bytes that reserve() has yet to count. Returns CONTENT_TOO_LARGE if it can never fit, and
  /// RESOURCE_ERROR with the cause VHOST_FULL if it does not fit now.
  Status check_copies(const std::string& vhost, std::uint64_t bytes,
                      std::uint64_t accepted = 0) const;
  /// Counts accepted publishes until a poll has measured them. Keep the result until the nodes have
  /// answered the publishes.
  std::shared_ptr<const void> reserve(const std::string& vhost, std::uint64_t bytes);
  /// Returns true if the virtual host stores more than twice its max_bytes.
  bool is_overdrawn(const std::string& vhost) const;
  /// Queries all nodes and passes each virtual host's total bytes to `callback`, in the order of
  /// `vhosts`. Nodes that do not reply are left out of the totals.
  void measure(const std::vector<std::string>& vhosts,
               std::function<void(const std::vector<Bytes>& bytes)> callback);

 private:
  /// Running totals of the bytes that were passed to reserve().
  struct Reserved {
    std::uint64_t accepted = 0;
    std::uint64_t answered = 0;
    // The values of `answered` at the start of the last poll, and of the last finished one.
    std::uint64_t polled = 0;
    std::uint64_t measured = 0;
  };
  /// The stored bytes of one virtual host that has a limit.
  struct Usage {
    std::map<std::string, std::uint64_t, std::less<>> by_node;
    std::uint64_t sum = 0;
    std::shared_ptr<const Route> refusal;  // null unless the limit is reached
    std::shared_ptr<Reserved> reserved = std::make_shared<Reserved>();
  };

  void record(const std::string& vhost, const std::string& node, std::uint64_t bytes);
  /// One request to each node.
  struct Poll {
    std::vector<std::string> vhosts;
    /// For each virtual host, its totals and their `answered` at the start of the poll.
    std::vector<std::pair<std::shared_ptr<Reserved>, std::uint64_t>> answered;
    std::size_t awaited_replies = 1;

    /// Counts a reply. After the last one, the answered publishes are part of the nodes' figures.
    void count_reply();
  };

  void ask(Node& node, const std::shared_ptr<Poll>& poll);

  const CatalogView& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  const LoopTime& time_;
  TimePoint next_poll_{};
  std::map<std::string, Usage, std::less<>> usages_;
  mutable bool has_publishes_ = false;  // to a limited virtual host, since the last poll
};

}  // namespace segue::router
