#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <utility>

#include "node/peer/peer_output.h"
#include "node/queue/consumer.h"
#include "node/queue/consumer_ring.h"

namespace segue::node {

/// A get request that is waiting for a disk read, or for the log to record that the next message
/// may be delivered (see DeliveryHistory).
struct WaitingGet {
  PeerId peer;
  std::uint64_t request_id = 0;
  std::uint64_t consumer = 0;
  bool no_ack = false;
};

/// The consumers and waiting get requests of one queue.
struct QueueReaders {
  ConsumerRing ring;
  std::map<std::pair<PeerId, std::uint64_t>, Consumer*> consumers;
  /// With single active consumer, all consumers in subscription order; the first is active. A
  /// cancelled consumer stays first until it has settled its deliveries, because any that it
  /// requeues must reach its successor before newer messages.
  std::map<std::uint64_t, Consumer*> line;
  std::deque<WaitingGet> gets;

  void add(Consumer& consumer, bool single_active) {
    consumers[{consumer.peer(), consumer.number()}] = &consumer;
    if (!single_active) return;
    consumer.in_line_of_ = consumer.queue();
    consumer.line_position_ = line.empty() ? 1 : line.rbegin()->first + 1;
    line[consumer.line_position_] = &consumer;
  }
  /// Unsubscribes `consumer`, but keeps its position in the single-active-consumer order (`line`).
  void remove(const Consumer& consumer) { consumers.erase({consumer.peer(), consumer.number()}); }
  /// Removes `consumer` from the single-active-consumer order. Returns the consumer that becomes
  /// active as a result, or null.
  Consumer* leave_line(Consumer& consumer) {
    const bool was_active = serves(consumer);
    line.erase(consumer.line_position_);
    consumer.in_line_of_ = nullptr;
    return was_active && !line.empty() ? line.begin()->second : nullptr;
  }
  /// Clears the single-active-consumer order and each consumer's pointer to this queue, because
  /// consumers can outlive a deleted queue.
  void end_line() {
    for (const auto& [position, consumer] : line) consumer->in_line_of_ = nullptr;
    line.clear();
  }
  /// Returns false if `consumer` is on standby for a single active consumer.
  bool serves(const Consumer& consumer) const {
    return consumer.in_line_of_ == nullptr || line.begin()->second == &consumer;
  }
};

}  // namespace segue::node
