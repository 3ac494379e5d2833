#pragma once

#include <cstdint>

#include "common/base/clock.h"
#include "node/queue/queue.h"
#include "node/queue/traffic_meter.h"

namespace segue::node {

/// Counts the activity of all queues since the node started, including queues that have since been
/// deleted or moved. Reactor thread only.
struct NodeActivity {
  /// Adds to the traffic of the node, and of the queue that owns `lane`.
  void count(const Lane& lane, Flow flow, std::uint64_t messages, TimePoint now) {
    traffic.add(flow, messages, now);
    if (lane.parent != nullptr) lane.parent->traffic.edit().add(flow, messages, now);
  }
  /// These functions add to the discards of the node, and of the queue that owns `lane`.
  void count_dropped(const Lane& lane, DiscardReason reason, std::uint64_t messages) {
    discards[reason].dropped += messages;
    if (lane.parent != nullptr) lane.parent->discards.edit()[reason].dropped += messages;
  }
  void count_dead_lettered(const Lane& lane, DiscardReason reason, std::uint64_t messages) {
    discards[reason].dead_lettered += messages;
    if (lane.parent != nullptr) lane.parent->discards.edit()[reason].dead_lettered += messages;
  }

  TrafficMeter traffic;
  DiscardCounts discards;
  std::uint64_t consumers = 0;                      // the current number
  TimePoint queue_published_at = TimePoint::min();  // the last publish, except to a stream
};

}  // namespace segue::node
