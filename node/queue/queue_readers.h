#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <utility>

#include "node/consumer/consumer.h"
#include "node/consumer/consumer_ring.h"
#include "node/peer/peer_output.h"

namespace segue::node {

/// A get request that cannot be answered yet. Either its messages are still being read from disk,
/// or the WAL has yet to record that they may be delivered (see DeliveryHistory).
struct WaitingGet {
  PeerId peer;
  std::uint64_t request_id = 0;
  std::uint64_t consumer = 0;
  bool no_ack = false;
};

/// The consumers and waiting get requests of one queue.
struct QueueReaders {
  /// Keeps `node_consumers`, which must outlive this object, in step with `consumers`.
  explicit QueueReaders(std::uint64_t& node_consumers) : node_consumers_(node_consumers) {}
  ~QueueReaders() { node_consumers_ -= consumers.size(); }
  QueueReaders(const QueueReaders&) = delete;
  QueueReaders& operator=(const QueueReaders&) = delete;

  ConsumerRing ring;
  std::map<std::pair<PeerId, std::uint64_t>, Consumer*> consumers;
  /// The consumers of a single-active-consumer queue, by descending priority and then in
  /// subscription order.
  ///
  /// A cancelled consumer may stay until it has settled its deliveries. Its successor then receives
  /// any requeued messages before newer ones.
  std::map<std::pair<std::int64_t, std::uint64_t>, Consumer*> line;
  Consumer* active = nullptr;  // a member of `line`, unless that is empty
  std::deque<WaitingGet> gets;

  void add(Consumer& consumer, bool single_active) {
    if (consumers.insert_or_assign({consumer.peer(), consumer.number()}, &consumer).second) {
      ++node_consumers_;
    }
    if (!single_active) return;
    consumer.in_line_of_ = consumer.queue();
    consumer.line_position_ = ++last_position_;
    line[key_of(consumer)] = &consumer;
    if (active == nullptr) active = &consumer;
  }
  /// Unsubscribes `consumer`. In a single-active-consumer queue, it keeps its position until
  /// leave_line() is called.
  void remove(const Consumer& consumer) {
    node_consumers_ -= consumers.erase({consumer.peer(), consumer.number()});
  }
  /// Removes `consumer` from `line`. If it was active, the first of the others becomes active.
  void leave_line(Consumer& consumer) {
    line.erase(key_of(consumer));
    consumer.in_line_of_ = nullptr;
    if (active == &consumer) active = line.empty() ? nullptr : line.begin()->second;
  }
  /// Detaches the active and standby consumers from this queue. They can outlive a deleted queue,
  /// so they must not keep a pointer to it.
  void end_line() {
    for (const auto& [position, consumer] : line) consumer->in_line_of_ = nullptr;
    line.clear();
    active = nullptr;
  }

 private:
  static std::pair<std::int64_t, std::uint64_t> key_of(const Consumer& consumer) {
    return {-std::int64_t{consumer.priority()}, consumer.line_position_};
  }

  std::uint64_t last_position_ = 0;
  std::uint64_t& node_consumers_;
};

}  // namespace segue::node
