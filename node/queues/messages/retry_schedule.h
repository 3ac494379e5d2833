#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "common/base/range_set.h"
#include "common/messages/expiry.h"

namespace segue::node {

/// Records when the retry backoff of requeued messages ends, in Unix milliseconds. Adjacent
/// messages with equal times share one entry.
class RetrySchedule {
 public:
  struct Span {
    std::uint64_t last = 0;
    std::int64_t until_ms = 0;
  };
  using Map = std::map<std::uint64_t, Span>;  // keyed by each span's first sequence number

  bool empty() const { return spans_.empty(); }
  /// Returns the number of messages in backoff.
  std::uint64_t count() const { return count_; }
  /// Returns the earliest retry time, or kNever.
  std::int64_t next_ms() const { return empty() ? kNever : by_time_.begin()->first; }
  /// Sets the retry time of `range`, replacing any earlier setting.
  void add(NumberRange range, std::int64_t until_ms);
  void erase(NumberRange range);
  /// Removes and returns the ranges that are due, earliest first. Returns at most `budget` ranges
  /// and subtracts their count from `budget`.
  std::vector<NumberRange> take_due(std::int64_t now_ms, std::size_t& budget);
  /// Finds the range that contains `sequence`, or else the next one. Returns false if there is
  /// none.
  bool find_from(std::uint64_t sequence, NumberRange* found) const;
  struct Part {
    NumberRange sequences;
    std::int64_t until_ms = 0;
  };
  /// Returns the backoffs of the messages in `range`.
  std::vector<Part> within(NumberRange range) const;
  const Map& spans() const { return spans_; }

 private:
  void split_at(std::uint64_t sequence);
  void put(std::uint64_t first, const Span& span);
  Map::iterator take(Map::iterator at);

  Map spans_;
  /// The entries of spans_ in retry order, as (retry time, first sequence number).
  std::set<std::pair<std::int64_t, std::uint64_t>> by_time_;
  std::uint64_t count_ = 0;
};

}  // namespace segue::node
