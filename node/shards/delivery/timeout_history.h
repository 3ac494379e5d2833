#pragma once

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "node/queues/queue.h"

namespace segue::node {

/// Remembers which messages reach the consumer timeout again and again. Reactor thread only.
class TimeoutHistory {
 public:
  /// Call before the messages are requeued.
  void on_timed_out(const Lane& /*lane*/, NumberRange /*sequences*/, Duration /*timeout*/,
                    TimePoint /*now*/) {}
};

}  // namespace segue::node
