#pragma once

#include <cstdint>
#include <map>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "segue/v1/delivery_state.pb.h"

namespace segue::node {

class Consumer;

/// Tracks acknowledgement deadlines by consumer and delivery number. A delivery that is settled out
/// of order keeps its deadline. Callers of take_due() must therefore check that each delivery is
/// still unacked. Reactor thread only.
class AckDeadlines {
 public:
  /// Sets the deadline of the deliveries `numbers`, replacing any earlier setting.
  void set(Consumer& consumer, NumberRange numbers, TimePoint until);
  /// Drops deadlines that are no longer needed. Requires that the consumer has settled all delivery
  /// tags below `number`. A range of tags that shares one deadline is dropped only when the whole
  /// range is below `number`.
  void settled_below(Consumer& consumer, std::uint64_t number);
  /// Drops all deadlines of `consumer`.
  void forget(Consumer& consumer);

  struct Due {
    Consumer* consumer = nullptr;
    std::vector<NumberRange> numbers;
  };
  /// Removes and returns the deliveries whose deadline has passed.
  std::vector<Due> take_due(TimePoint now);
  bool empty() const { return consumers_.empty(); }
  /// Adds the time that the consumer's deliveries have left to `moved`.
  void save(Consumer& consumer, TimePoint now, v1::MovedConsumer& moved) const;

 private:
  struct Deadline {
    std::uint64_t last = 0;
    TimePoint until;
  };
  struct Deadlines {
    // One deadline per range of delivery tags, keyed by the range's first tag. Ranges do not
    // overlap.
    std::map<std::uint64_t, Deadline> by_first;
    // No deadline falls before this time, so take_due() can skip the consumer until then.
    TimePoint earliest = TimePoint::max();
  };
  static void erase_range(Deadlines& deadlines, NumberRange numbers);

  std::unordered_map<Consumer*, Deadlines> consumers_;
};

}  // namespace segue::node
