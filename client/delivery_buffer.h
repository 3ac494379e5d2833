#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <vector>

#include "client/delivered_frame.h"
#include "common/base/range_set.h"

namespace segue::client {

/// The deliveries of one consumer that the application has not taken, and the gaps between them.
/// Not thread-safe.
class DeliveryBuffer {
 public:
  /// Consecutive messages of one frame.
  struct Entry {
    DeliveredFramePtr frame;  // null marks a gap
    std::uint32_t next = 0;   // index of the first message
    std::uint32_t end = 0;    // index after the last message
    std::uint64_t bytes = 0;  // this entry's share of bytes()

    NumberRange ids() const { return {frame->id(next), frame->id(end - 1)}; }
  };

  bool empty() const { return entries_.empty(); }
  std::size_t messages() const { return messages_; }
  std::uint64_t bytes() const { return bytes_; }
  /// Requires !empty().
  const Entry& front() const { return entries_.front(); }
  /// Returns the buffered parts of `ids`. Requires that there is no gap.
  std::vector<NumberRange> within(NumberRange ids) const;

  void push(DeliveredFramePtr frame);
  /// Appends a gap, unless the last entry is one.
  void push_gap();
  /// Removes the first `count` messages of front(), or the gap if `count` is 0.
  void pop(std::uint32_t count);
  /// Removes up to `max` of the newest messages, and returns their ids. Requires that there is one.
  NumberRange pop_newest(std::size_t max);
  /// Removes each message for which `is_removed` returns true. Requires that there is no gap.
  void remove_if(const std::function<bool(const DeliveredFrame&, std::uint32_t)>& is_removed);
  void clear();

 private:
  std::deque<Entry> entries_;
  std::size_t messages_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::client
