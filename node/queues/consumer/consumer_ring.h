#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>

#include "node/queues/consumer/consumer.h"

namespace segue::node {

/// The consumers of one queue that have credit, in serving order: highest priority first, and
/// round-robin within a priority. No operation scans the consumers. Reactor thread only.
class ConsumerRing {
 public:
  /// Adds `consumer` after the others of its priority, unless it is already present.
  void offer(Consumer& consumer);
  /// Removes `consumer` if it is present.
  void withdraw(Consumer& consumer);
  /// Returns the next consumer to serve, or null if none has credit.
  Consumer* front() const { return groups_.empty() ? nullptr : groups_.begin()->second.front(); }
  /// Returns the number of consumers at the highest priority.
  std::size_t front_group_size() const {
    return groups_.empty() ? 0 : groups_.begin()->second.size();
  }
  /// Returns true if `messages` certainly fit the prefetch limits of the waiting consumers.
  bool has_room_for(std::uint64_t messages) const {
    return front() != nullptr &&
           (messages <= front_group_size() || messages <= front()->prefetch_room());
  }
  /// Moves the front consumer to the back of its priority group.
  void rotate();

 private:
  /// The consumers by priority, highest first. A priority without consumers has no entry.
  std::map<std::int32_t, std::list<Consumer*>, std::greater<>> groups_;
};

}  // namespace segue::node
