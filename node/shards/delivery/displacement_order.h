#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>

#include "common/base/ids.h"

namespace segue::node {

/// Knows which of a queue's displacing consumers is the newest (docs/decisions/0090).
///
/// Each such consumer has a stamp, which its router repeats as Subscribe.subscribed_ms whenever it
/// resubscribes. The newest stamp outlives its consumer, so that a displaced consumer cannot return
/// after its successor has left. Reactor thread only.
class DisplacementOrder {
 public:
  /// Returns true if the consumer that returns with `stamp` is not the newest.
  bool is_outdated(ShardId shard, QueueId queue, std::int64_t stamp) const {
    const auto found = newest_.find({shard, queue});
    if (stamp <= 0 || found == newest_.end()) return false;
    // A higher stamp than one issued here stems from an earlier leader with a faster clock.
    return found->second.is_local ? stamp != found->second.stamp : stamp < found->second.stamp;
  }
  /// Records a consumer as the newest, and returns its stamp. `stamp` is 0 for a new consumer.
  std::int64_t record(ShardId shard, QueueId queue, std::int64_t stamp, std::int64_t now_ms) {
    Newest& newest = newest_[{shard, queue}];
    if (stamp <= 0) newest = {std::max(newest.stamp + 1, now_ms), true};
    // The limit keeps the addition above from overflowing.
    newest.stamp = std::max(newest.stamp, std::min(stamp, INT64_MAX / 2));
    return newest.stamp;
  }
  void forget(ShardId shard, QueueId queue) { newest_.erase({shard, queue}); }
  /// Forgets a shard that stops serving, because its next leader may admit newer consumers.
  void forget(ShardId shard) {
    newest_.erase(newest_.lower_bound({shard, QueueId{0}}),
                  newest_.upper_bound({shard, QueueId{UINT64_MAX}}));
  }

 private:
  struct Newest {
    std::int64_t stamp = 0;
    bool is_local = false;  // issued by this node since the shard began to serve
  };
  std::map<std::pair<ShardId, QueueId>, Newest> newest_;
};

}  // namespace segue::node
