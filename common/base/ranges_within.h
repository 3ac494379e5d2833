#pragma once

#include <algorithm>
#include <vector>

#include "common/base/range_set.h"

namespace segue {

/// Returns the parts of `set` that lie in `bounds`, in ascending order.
inline std::vector<NumberRange> ranges_within(const RangeSet& set, NumberRange bounds) {
  std::vector<NumberRange> parts;
  for (NumberRange found; bounds.first <= bounds.last && set.find_from(bounds.first, &found) &&
                          found.first <= bounds.last;
       bounds.first = found.last + 1) {
    parts.push_back({std::max(found.first, bounds.first), std::min(found.last, bounds.last)});
  }
  return parts;
}

/// Returns the parts of `bounds` that are not in `set`, in ascending order.
inline std::vector<NumberRange> ranges_outside(const RangeSet& set, NumberRange bounds) {
  std::vector<NumberRange> parts;
  for (const NumberRange& inside : ranges_within(set, bounds)) {
    if (inside.first > bounds.first) parts.push_back({bounds.first, inside.first - 1});
    bounds.first = inside.last + 1;
  }
  if (bounds.first <= bounds.last) parts.push_back(bounds);
  return parts;
}

}  // namespace segue
