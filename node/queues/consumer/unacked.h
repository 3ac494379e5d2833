#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::node {

/// One consumer's unacknowledged deliveries, keyed by delivery number. Consecutive messages share
/// one entry. Settling a message in the middle of an entry splits the entry. Reactor thread only.
class Unacked {
 public:
  /// A range of messages from one queue. Their delivery numbers are consecutive, and so are their
  /// sequence numbers in the queue.
  struct Run {
    QueueId queue;
    Sequence first;
    std::uint32_t count = 0;
    std::uint64_t bytes = 0;            // total body size
    std::int32_t delivered_second = 0;  // see second_of()

    std::uint32_t age_seconds(TimePoint now) const {
      return static_cast<std::uint32_t>(second_of(now) - delivered_second);
    }

    NumberRange sequences() const { return {first.value, first.value + count - 1}; }
  };

  static std::int32_t second_of(TimePoint time) {
    return static_cast<std::int32_t>(time.time_since_epoch() / std::chrono::seconds(1));
  }

  /// Adds the deliveries in `run`, numbered from `number`. Delivery numbers must increase.
  ///
  /// Consecutive deliveries are merged into one entry, which stores only their total size. If
  /// `exact` is true, only messages of equal size are merged. That keeps bytes() accurate when part
  /// of an entry is acknowledged.
  void add(std::uint64_t number, Run run, bool exact);
  /// The maximum number of ranges and of messages that one take() call may remove.
  struct Limit {
    std::size_t runs = std::numeric_limits<std::size_t>::max();
    std::uint64_t messages = std::numeric_limits<std::uint64_t>::max();
  };
  /// Removes the deliveries in the range `numbers` and appends them to `taken`, in order. Returns
  /// how many were removed.
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken, const Limit& limit);
  std::uint64_t take(NumberRange numbers, std::vector<Run>& taken) {
    return take(numbers, taken, Limit());
  }

  /// Consecutive deliveries from one queue.
  struct Numbered {
    QueueId queue;
    NumberRange numbers;
    Sequence first;  // of the first message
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
  std::size_t ranges() const { return runs_.size(); }
  std::uint64_t bytes() const { return bytes_; }
  const std::map<std::uint64_t, Run>& by_number() const { return runs_; }

 private:
  std::map<std::uint64_t, Run> runs_;  // keyed by first delivery number
  std::uint64_t count_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::node
