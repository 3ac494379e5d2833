#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::node {

/// What one consumer has been given and has not settled, by delivery number. Messages delivered
/// side by side make one entry; only what a settle leaves on both sides of itself splits one.
/// Reactor's thread.
class Unacked {
 public:
  /// Messages of one queue with consecutive delivery numbers and sequences.
  struct Run {
    QueueId queue;
    Sequence first;
    std::uint32_t count = 0;
    std::uint64_t bytes = 0;  // of their bodies

    NumberRange sequences() const { return {first.value, first.value + count - 1}; }
  };

  /// Deliveries number, number + 1, ...; above all there are. `exact`: keeps messages of different
  /// sizes apart, so that each gives back its own bytes.
  void add(std::uint64_t number, Run run, bool exact);
  /// How much is taken out at once.
  struct Most {
    std::size_t runs = std::numeric_limits<std::size_t>::max();
    std::uint64_t messages = std::numeric_limits<std::uint64_t>::max();
  };
  /// Takes out what there is of these numbers, from the lowest on, and appends it to `taken`; how
  /// many messages.
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken, const Most& most);
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken) {
    return take(numbers, taken, Most());
  }
  /// Takes out everything.
  void take_all(std::vector<Run>& taken);

  /// Deliveries of one queue.
  struct Numbered {
    QueueId queue;
    NumberRange numbers;
  };
  /// What there is of these numbers; the first `limit` parts.
  std::vector<Numbered> find(NumberRange numbers, std::size_t limit = SIZE_MAX) const;
  /// The lowest number; `none` without any.
  std::uint64_t lowest(std::uint64_t none) const {
    return runs_.empty() ? none : runs_.begin()->first;
  }
  bool empty() const { return runs_.empty(); }
  /// The queue of the lowest number; not without any.
  QueueId first_queue() const { return runs_.begin()->second.queue; }
  std::uint64_t count() const { return count_; }
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::map<std::uint64_t, Run> runs_;  // by the first one's number
  std::uint64_t count_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::node
