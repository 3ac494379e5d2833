#pragma once

#include <cstddef>

#include "node/queue/queue_table.h"
#include "node/shard/shard_table.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Has the oldest ready messages leave queues that hold more than their limits allow, once in every
/// turn and behind its deliveries: what can be delivered is not dropped. Costs go with what is
/// dropped; where that does not stand side by side it takes several turns. Reactor's thread.
class MaxLengthEnforcer {
 public:
  /// The references outlive this.
  MaxLengthEnforcer(storage::DiskDataCenter& disk, QueueTable& queues, ShardTable& shards)
      : disk_(disk), queues_(queues), shards_(shards) {}

  void end_turn();

 private:
  void drop_head(HostedQueue& hosted, std::size_t& left);

  storage::DiskDataCenter& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
};

}  // namespace segue::node
