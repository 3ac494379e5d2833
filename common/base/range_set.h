#pragma once

#include <cstdint>
#include <map>

namespace segue {

/// The inclusive range [first, last]. Requires first <= last.
struct NumberRange {
  std::uint64_t first = 0;
  std::uint64_t last = 0;

  std::uint64_t count() const { return last - first + 1; }
  bool operator==(const NumberRange&) const = default;
};

/// A set of integers below 2^64 - 1, stored as disjoint, non-adjacent ranges. Memory use is
/// proportional to the number of ranges.
class RangeSet {
 public:
  using Map = std::map<std::uint64_t, std::uint64_t>;  // a range's first value -> its last value

  bool empty() const { return ranges_.empty(); }
  /// Returns the number of integers in the set.
  std::uint64_t count() const { return count_; }
  /// Returns the lowest range. Requires a non-empty set.
  NumberRange front() const { return {ranges_.begin()->first, ranges_.begin()->second}; }
  /// Returns the highest integer. Requires a non-empty set.
  std::uint64_t highest() const { return ranges_.rbegin()->second; }
  bool contains(std::uint64_t number) const {
    NumberRange range;
    return !empty() && find_from(number, &range) && range.first <= number;
  }
  /// Finds the first range that contains or follows `number`. Returns false if there is none.
  bool find_from(std::uint64_t number, NumberRange* found) const;

  /// Adds `range`, which may overlap the set.
  void add(NumberRange range);
  /// Removes `range` and returns how many of its integers were in the set.
  std::uint64_t remove(NumberRange range);
  /// Removes all integers below `number`.
  void remove_below(std::uint64_t number) {
    if (number > 0 && !empty() && ranges_.begin()->first < number) remove({0, number - 1});
  }
  void clear() {
    ranges_.clear();
    count_ = 0;
  }
  const Map& ranges() const { return ranges_; }

 private:
  Map ranges_;
  std::uint64_t count_ = 0;
};

/// Appends `ranges`, a container of NumberRange or a RangeSet::Map, to a repeated v1::Range field.
template <typename Ranges, typename Field>
void write_ranges(const Ranges& ranges, Field* out) {
  out->Reserve(out->size() + static_cast<int>(ranges.size()));
  for (const auto& [first, last] : ranges) {
    auto& range = *out->Add();
    range.set_first(first);
    range.set_last(last);
  }
}

}  // namespace segue
