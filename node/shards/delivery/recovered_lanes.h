#pragma once

#include <algorithm>
#include <map>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/awaited_routers.h"
#include "node/shards/shard_table.h"
#include "segue/v1/delivery_state.pb.h"

namespace segue::node {

/// Sets and clears Lane::awaits_holders. After a restart or failover, clients may still hold some
/// of the ready messages. Until their routers have reclaimed those, the queue must not deliver,
/// expire or drop any. Reactor thread only.
class RecoveredLanes {
 public:
  /// The references must outlive this object.
  RecoveredLanes(QueueTable& queues, ShardTable& shards, const LoopTime& clock)
      : queues_(queues), shards_(shards), clock_(clock) {}

  /// Starts the wait of a shard that awaits all routers. `moved` is null unless the previous leader
  /// has passed its wait on.
  void begin(ShardId id, const v1::DeliveryState* moved);
  /// Ends the wait of a shard that stops serving, and records it in `state`.
  void move_to(ShardId id, v1::DeliveryState& state);
  /// Lets the lanes continue that have nothing to reclaim, or whose shards no longer await routers.
  void end_waits(const AwaitedRouters& awaited);

  /// Removes and returns the stored claims whose queues are ready for them.
  std::vector<v1::StoredClaim> take_claims();

  bool empty() const { return lanes_.empty() && claims_.empty(); }
  /// Returns true if a lane of the queue waits.
  bool contains(const Queue& queue) const {
    return !lanes_.empty() &&
           (queue.awaits_holders || std::ranges::any_of(queue.lanes, &Lane::awaits_holders));
  }

 private:
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  std::map<ShardId, std::vector<QueueId>> lanes_;
  std::multimap<ShardId, v1::StoredClaim> claims_;
};

}  // namespace segue::node
