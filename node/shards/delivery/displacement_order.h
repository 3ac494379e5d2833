#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>

#include "common/base/ids.h"

namespace segue::node {

/// Knows which of a queue's displacing consumers is the newest.
///
/// The node gives each such consumer a subscription time, which its router repeats as
/// Subscribe.subscribed_ms whenever it resubscribes. The newest time is kept after its consumer has
/// left, so that a displaced consumer cannot return then. Reactor thread only.
class DisplacementOrder {
 public:
  /// Returns true if a consumer that resubscribes with `time_ms` has been displaced.
  bool is_outdated(ShardId shard, QueueId queue, std::int64_t time_ms) const {
    const auto found = newest_.find({shard, queue});
    if (time_ms <= 0 || found == newest_.end()) return false;
    const Newest& newest = found->second;
    // A consumer that first subscribed at this leader is newer than all consumers of earlier
    // leaders. Their times can still be higher, if those leaders had faster clocks.
    return newest.is_local ? time_ms != newest.time_ms : time_ms < newest.time_ms;
  }
  /// Records a consumer as the newest, and returns its subscription time. `time_ms` is 0 for a new
  /// consumer.
  std::int64_t record(ShardId shard, QueueId queue, std::int64_t time_ms, std::int64_t now_ms) {
    Newest& newest = newest_[{shard, queue}];
    if (time_ms <= 0) newest = {std::max(newest.time_ms + 1, now_ms), true};
    // The limit keeps the addition above from overflowing.
    newest.time_ms = std::max(newest.time_ms, std::min(time_ms, INT64_MAX / 2));
    return newest.time_ms;
  }
  void forget(ShardId shard, QueueId queue) { newest_.erase({shard, queue}); }
  /// Forgets a shard that stops serving, because its next leader may admit newer consumers.
  void forget(ShardId shard) {
    newest_.erase(newest_.lower_bound({shard, QueueId{0}}),
                  newest_.upper_bound({shard, QueueId{UINT64_MAX}}));
  }

 private:
  struct Newest {
    std::int64_t time_ms = 0;
    bool is_local = false;  // issued by this node since the shard began to serve
  };
  std::map<std::pair<ShardId, QueueId>, Newest> newest_;
};

}  // namespace segue::node
