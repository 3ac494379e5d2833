#pragma once

#include <cstdint>
#include <vector>

#include "common/base/clock.h"
#include "common/base/work_units.h"
#include "node/queues/queue.h"
#include "node/queues/traffic_meter.h"

namespace segue::node {

/// Counts the activity of all queues since the node started, including queues that have since been
/// deleted or moved. Reactor thread only.
struct NodeActivity {
  /// Adds to the traffic of the node, and of the queue that owns `lane`.
  void count(const Lane& lane, Flow flow, std::uint64_t messages, TimePoint now) {
    traffic.add(flow, messages, now);
    if (lane.parent != nullptr) lane.parent->traffic.edit().add(flow, messages, now);
  }
  void count_delivered(Lane& lane, const MessageRun& run, TimePoint now) {
    lane.messages.stats().delivered += run.count;
    count(lane, Flow::kDelivered, run.count, now);
    const RedeliveryTracker& redeliveries = lane.messages.redeliveries();
    if (!redeliveries.any_redelivered(run)) return;
    std::uint64_t redelivered = 0;
    for (std::uint32_t i = 0; i < run.count; ++i)
      redelivered += redeliveries.redelivered(run.first.next(i));
    count(lane, Flow::kRedelivered, redelivered, now);
  }
  /// These functions add to the discards of the node, and of the queue that owns `lane`.
  void count_dropped(const Lane& lane, DiscardReason reason, std::uint64_t messages,
                     TimePoint now) {
    count(lane, flow_of(reason), messages, now);
    discards[reason].dropped += messages;
    if (lane.parent != nullptr) lane.parent->discards.edit()[reason].dropped += messages;
  }
  void count_dead_lettered(const Lane& lane, DiscardReason reason, std::uint64_t messages,
                           TimePoint now) {
    count(lane, flow_of(reason), messages, now);
    discards[reason].dead_lettered += messages;
    if (lane.parent != nullptr) lane.parent->discards.edit()[reason].dead_lettered += messages;
  }

  /// Adds a stored or delivered batch to the work of `shard`.
  void count_work(ShardId shard, std::uint64_t messages, std::uint64_t body_bytes) {
    shard_work[shard.value] += batch_work(messages, body_bytes);
  }

  static Flow flow_of(DiscardReason reason) {
    return reason == DiscardReason::kRejected ? Flow::kRejected : Flow::kDiscarded;
  }

  TrafficMeter traffic;
  DiscardCounts discards;
  std::uint64_t consumers = 0;                      // the current number
  TimePoint queue_published_at = TimePoint::min();  // the last publish, except to a stream
  /// The work of each shard since MemoryDataCenter::take_work(), by shard number.
  std::vector<std::uint64_t> shard_work = std::vector<std::uint64_t>(kMaxShards);
};

}  // namespace segue::node
