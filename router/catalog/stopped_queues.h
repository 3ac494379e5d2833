#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "router/catalog/catalog_view.h"
#include "router/nodes/node_table.h"
#include "router/session/session.h"

namespace segue::router {

/// Keeps publishes out of the queues whose backlogs are about to fill a node's disk.
///
/// The nodes report how much each such queue may still grow (see v1::Backlog). A queue is stopped
/// if one of them allows nothing. It also counts as stopped, briefly, while this router's
/// unanswered publishes could use up the allowance. Not thread-safe.
class StoppedQueues {
 public:
  /// Returns true if the session consumes from the queue.
  using IsConsumer = std::function<bool(const Session&, QueueId)>;

  StoppedQueues(const CatalogView& catalog, NodeTable& nodes, IsConsumer is_consumer)
      : catalog_(catalog), nodes_(nodes), is_consumer_(std::move(is_consumer)) {}

  /// Reads the nodes' reports. Call when a node's state changes, and when its link ends.
  void update();
  /// Returns true if no queue is limited, in which case publishes need none of the other calls.
  bool empty() const { return limits_.empty(); }

  bool is_stopped(QueueId queue) const;
  /// Returns true unless a node has stopped the queue. Publishes to a queue with an allowance wait
  /// only until earlier ones are answered.
  bool has_allowance(QueueId queue) const;
  /// Returns true if the queue is stopped for `session`, which may be null. The queue's own
  /// consumers are exempt, because they may have to publish before they can acknowledge.
  bool stops(const Session* session, QueueId queue) const;
  /// These return the first target that stops() the session. They skip the copies with MQTT's QoS 0
  /// that a long queue drops. `wire` must have been published with that QoS.
  std::optional<QueueId> find(const Session& session, const Route& route) const;
  std::optional<QueueId> find(const Session* session, const v1::ShardPublish& wire) const;

  /// These explain why `queue` is stopped. They name it only if the session's user may see it.
  Status refusal(const Session& session, QueueId queue) const;
  v1::Throttle throttle(const Session& session, QueueId queue) const;

  /// Counts a publish of `count` messages against the allowances of its targets. Keep the result,
  /// which may be null, until the node has answered.
  std::shared_ptr<const void> reserve(const v1::ShardPublish& wire, std::uint32_t count);

 private:
  /// The strictest limit that a node has reported for a queue.
  struct Limit {
    std::string node;
    std::uint64_t window_bytes = UINT64_MAX;  // limits `unanswered_bytes`; 0 without an allowance
    std::shared_ptr<std::uint64_t> unanswered_bytes;
  };

  bool stops(const Session* session, QueueId queue, bool is_best_effort) const;

  const CatalogView& catalog_;
  NodeTable& nodes_;
  const IsConsumer is_consumer_;
  std::map<QueueId, Limit> limits_;
};

/// Returns the id of a connected node that has stopped the queue, or an empty string.
std::string stopping_node(NodeTable& nodes, QueueId queue);

}  // namespace segue::router
