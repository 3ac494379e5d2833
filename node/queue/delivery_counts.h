#pragma once

#include <cstdint>
#include <map>

#include "common/base/range_set.h"

namespace segue::node {

/// Counts, per message, the deliveries that ended without an acknowledgement. Adjacent messages
/// with equal counts share one entry, so a mass requeue uses little memory.
class DeliveryCounts {
 public:
  struct Span {
    std::uint64_t last = 0;
    std::uint32_t count = 0;
  };
  using Map = std::map<std::uint64_t, Span>;  // by first sequence

  bool empty() const { return spans_.empty(); }
  /// Returns how many deliveries of the message ended without an acknowledgement.
  std::uint32_t of(std::uint64_t sequence) const;
  bool any_in(NumberRange range) const;
  void increment(NumberRange range);
  /// Subtracts one from the count of each message in `range` that has an entry.
  void decrement(NumberRange range);
  /// Sets the count of `range`. Requires that none of its messages has an entry.
  void set(NumberRange range, std::uint32_t count) { spans_[range.first] = {range.last, count}; }
  void erase(NumberRange range);
  const Map& spans() const { return spans_; }

 private:
  /// Splits the span that contains `sequence`, if any, so that a span starts there.
  void split_at(std::uint64_t sequence);
  void merge_around(NumberRange range);

  Map spans_;
};

}  // namespace segue::node
