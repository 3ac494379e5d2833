#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "common/base/range_set.h"

namespace segue::node {

/// Until when messages rest that came back, by the wall clock (milliseconds since 1970-01-01 UTC).
/// Kept as ranges of sequences with equal times.
class RetrySchedule {
 public:
  struct Span {
    std::uint64_t last = 0;
    std::int64_t until_ms = 0;
  };
  using Map = std::map<std::uint64_t, Span>;  // by first sequence

  bool empty() const { return spans_.empty(); }
  /// Messages that rest.
  std::uint64_t count() const { return count_; }
  /// The messages rest until then, whatever was said of them before.
  void add(NumberRange range, std::int64_t until_ms);
  /// The messages rest no more.
  void erase(NumberRange range);
  /// Takes out those whose time has come; their ranges, by time, at most `left`, which is less by
  /// so many.
  std::vector<NumberRange> end(std::int64_t now_ms, std::size_t& left);
  /// The same with all of them.
  std::vector<NumberRange> end(std::int64_t now_ms) {
    std::size_t all = std::numeric_limits<std::size_t>::max();
    return end(now_ms, all);
  }
  /// The range that holds `sequence`, or the next above it; false if there is none.
  bool find_from(std::uint64_t sequence, NumberRange* found) const;
  const Map& spans() const { return spans_; }

 private:
  void cut_before(std::uint64_t sequence);
  void put(std::uint64_t first, const Span& span);
  Map::iterator take(Map::iterator at);

  Map spans_;
  std::set<std::pair<std::int64_t, std::uint64_t>> by_time_;  // of each span: until_ms, first
  std::uint64_t count_ = 0;
};

}  // namespace segue::node
