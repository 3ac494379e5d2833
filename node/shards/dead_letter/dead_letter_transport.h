#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/step.h"
#include "common/routing/compiled_exchanges.h"
#include "segue/v1/peer.pb.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

/// A destination queue of a dead letter.
struct DeadLetterTarget {
  QueueId queue;
  ShardId shard;
  /// True if the queue is behind a delayed exchange (see exchange_delay_ms()).
  bool delayed = false;
  /// Set if `queue` is a partition of the queue with this id.
  QueueId partition_of{};
  /// A sealed partition that would have received the dead letter before a resize.
  struct Former {
    QueueId queue;
    ShardId shard;
    QueueId replaced_by;  // the lowest id among the partitions that the resize created
  };
  std::vector<Former> former{};  // oldest first
  /// See Destination.
  bool is_also_delayed = false;
  /// Set while the delayed copy of such a target is sent.
  bool is_second_copy = false;

  /// Identifies the producer that sends to this target. Both copies of a dead letter have the same
  /// number, so they need different producers.
  using Stream = std::pair<QueueId, bool>;
  Stream stream() const { return {queue, is_second_copy}; }

  /// Returns the id under which clients know the queue.
  QueueId public_id() const { return partition_of != QueueId() ? partition_of : queue; }
};

/// Routes and sends dead letters on behalf of DeadLetterForwarder. Reactor thread only.
class DeadLetterTransport {
 public:
  virtual ~DeadLetterTransport() = default;

  /// Fills `targets` with the message's destination queues, in ascending order of id. `targets`
  /// ends up empty if the exchange does not exist. Sets `version` to the catalog version used for
  /// routing.
  ///
  /// Returns kRetryLater if `budget` ran out first. A later call with the same header and `walk`
  /// then continues.
  virtual Step route(std::string_view vhost, const v1::MessageHeader& header, RouteWalk& walk,
                     RoutingBudget& budget, std::vector<DeadLetterTarget>& targets,
                     CatalogIndex& version) = 0;
  /// Returns false while the catalog leader is unreachable, because route() may miss new bindings.
  virtual bool routes_are_current() const { return true; }
  /// Returns an id greater than that of every queue and partition that route() has returned so far.
  virtual QueueId next_queue_id() const { return {}; }
  /// Returns true if the shard's node is connected. Otherwise starts connecting to it.
  virtual bool reachable(ShardId shard) = 0;
  /// Sends a batch of dead letters at the end of the loop iteration. Reports exactly one result to
  /// DeadLetterListener. The target node handles the batch only once its catalog version is at
  /// least `min_catalog_index`. Requires that reachable() is true for the target shard.
  virtual void publish(v1::ShardPublish publish, std::vector<SharedBytes> bodies,
                       CatalogIndex min_catalog_index) = 0;
};

/// Receives the results of dead-letter publishes. Called on the reactor thread, never from within a
/// DeadLetterTransport method.
class DeadLetterListener {
 public:
  virtual ~DeadLetterListener() = default;
  virtual void on_stored(std::uint64_t batch_id) = 0;
  /// Reports that nothing was stored. A retry may succeed.
  virtual void on_refused(std::uint64_t batch_id, const std::string& reason) = 0;
  /// Reports that the target queue had no room for the messages in the confirm's refusals.
  virtual void on_full(const v1::ShardConfirm& confirm) = 0;
  /// Reports that the link failed. The batch may or may not have been stored.
  virtual void on_lost(std::uint64_t batch_id) = 0;
  /// Reports that a link to a node has come up.
  virtual void on_reachable() = 0;
};

}  // namespace segue::node
