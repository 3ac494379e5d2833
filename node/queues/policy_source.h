#pragma once

#include <string_view>

#include "common/base/ids.h"
#include "segue/v1/shared.pb.h"

namespace segue::node {

/// Defines the node's queues and applies policies to them. A policy change reaches the queues a few
/// at a time, so callers bring a queue up to date before they use it. Reactor thread only.
class PolicySource {
 public:
  virtual ~PolicySource() = default;

  /// Defines the queues of a shard that starts serving, and keeps them up to date.
  virtual void add_shard(ShardId shard) = 0;
  /// Stops updating the shard's queues, without deleting them.
  virtual void remove_shard(ShardId shard) = 0;
  /// Returns true if a policy change has not reached every queue yet.
  virtual bool has_stale_queues() const = 0;
  /// Applies the current policies to `queue` if it is out of date.
  virtual void catch_up(QueueId queue) = 0;
  /// Writes the queue's effective settings into `to`. Also records which policy or queue argument
  /// supplied each setting.
  virtual void describe(QueueId queue, v1::QueueDescription& to) const = 0;
  /// Returns the virtual host of any queue of the cluster, or "" if the queue is unknown.
  virtual std::string_view vhost_of(QueueId /*queue*/) const { return {}; }
};

}  // namespace segue::node
