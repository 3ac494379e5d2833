#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::node {

/// One consumer's unacknowledged deliveries, by delivery number. Consecutive messages share one
/// entry, which is split only by a settlement in its middle. Reactor thread only.
class Unacked {
 public:
  /// Messages of one queue with consecutive delivery numbers and sequences.
  struct Run {
    QueueId queue;
    Sequence first;
    std::uint32_t count = 0;
    std::uint64_t bytes = 0;  // total body size

    NumberRange sequences() const { return {first.value, first.value + count - 1}; }
  };

  /// Adds deliveries numbered from `number`, which must exceed all existing numbers. With `exact`,
  /// messages of different sizes are not merged, so settling one releases exactly its size.
  void add(std::uint64_t number, Run run, bool exact);
  /// Bounds the work of one take().
  struct Limit {
    std::size_t runs = std::numeric_limits<std::size_t>::max();
    std::uint64_t messages = std::numeric_limits<std::uint64_t>::max();
  };
  /// Moves the deliveries in `numbers` to `taken`, lowest first. Returns the number of messages
  /// moved.
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken, const Limit& limit);
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken) {
    return take(numbers, taken, Limit());
  }
  void take_all(std::vector<Run>& taken);

  /// Consecutive deliveries from one queue.
  struct Numbered {
    QueueId queue;
    NumberRange numbers;
  };
  /// Returns up to `limit` unacknowledged ranges within `numbers`.
  std::vector<Numbered> find(NumberRange numbers, std::size_t limit = SIZE_MAX) const;
  /// Returns the lowest delivery number, or `none` if empty.
  std::uint64_t lowest(std::uint64_t none) const {
    return runs_.empty() ? none : runs_.begin()->first;
  }
  bool empty() const { return runs_.empty(); }
  /// Returns the queue of the oldest delivery. Requires !empty().
  QueueId first_queue() const { return runs_.begin()->second.queue; }
  std::uint64_t count() const { return count_; }
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::map<std::uint64_t, Run> runs_;  // keyed by first delivery number
  std::uint64_t count_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::node
