#pragma once

#include <cstdint>

#include "common/base/clock.h"
#include "node/queue/hosted_queue.h"
#include "node/queue/traffic_meter.h"

namespace segue::node {

/// Counts the activity of all queues since the node started, including queues that have since been
/// deleted or moved. The counts are only reported, never acted on. Reactor thread only.
struct NodeActivity {
  /// Messages that the broker removed from a queue without passing them on.
  struct Discarded {
    std::uint64_t rejected = 0;
    std::uint64_t expired = 0;
    std::uint64_t maxlen = 0;
    std::uint64_t delivery_limit = 0;
    std::uint64_t unroutable_dead_letter = 0;
  };

  /// Adds to the traffic of the node, and of the queue that owns `lane`.
  void count(const Lane& lane, Flow flow, std::uint64_t messages, TimePoint now) {
    traffic.add(flow, messages, now);
    if (lane.parent != nullptr) lane.parent->traffic.edit().add(flow, messages, now);
  }

  TrafficMeter traffic;
  Discarded discarded;
  std::uint64_t dead_lettered = 0;
  std::uint64_t consumers = 0;  // the current number
};

}  // namespace segue::node
