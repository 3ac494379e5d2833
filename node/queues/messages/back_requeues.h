#pragma once

#include <cstdint>
#include <list>
#include <optional>

#include "common/base/range_set.h"

namespace segue::node {

/// The messages that were requeued at the back of a queue, in the order of their requeues. Each
/// waits behind the messages that the queue had at that time. Reactor thread only.
class BackRequeues {
 public:
  bool empty() const { return messages_.empty(); }
  const RangeSet& messages() const { return messages_; }
  /// Returns the first sequence that may not overtake the oldest requeue. Requires !empty().
  std::uint64_t position() const { return entries_.front().position; }

  /// Appends `range`, which waits behind the sequences below `position`.
  void push(NumberRange range, std::uint64_t position);
  /// Removes and returns the first messages. Requires !empty().
  NumberRange pop();
  /// Removes and returns the first run of messages within `range`, if there is one. The caller must
  /// not push them again.
  std::optional<NumberRange> extract(NumberRange range);

 private:
  struct Entry {
    NumberRange range;
    std::uint64_t position;
  };

  std::optional<NumberRange> first_in(NumberRange range) const;
  void drop_finished();

  RangeSet messages_;
  /// May still cover extracted messages, but the first entry always has one that is waiting.
  std::list<Entry> entries_;
};

}  // namespace segue::node
