#include "node/queues/messages/back_requeues.h"

#include <algorithm>

#include "common/base/check.h"

namespace segue::node {

void BackRequeues::push(NumberRange range, std::uint64_t position) {
  messages_.add(range);
  Entry* last = entries_.empty() ? nullptr : &entries_.back();
  if (last != nullptr && last->position == position && last->range.last + 1 == range.first) {
    last->range.last = range.last;
  } else {
    entries_.push_back({range, position});
  }
}

NumberRange BackRequeues::pop() {
  SEGUE_CHECK(!empty());
  NumberRange& front = entries_.front().range;
  const NumberRange popped = *first_in(front);
  messages_.remove(popped);
  front.first = popped.last + 1;  // a later push() of the popped messages must not revive them here
  drop_finished();
  return popped;
}

std::optional<NumberRange> BackRequeues::extract(NumberRange range) {
  const std::optional<NumberRange> found = first_in(range);
  if (!found) return found;
  messages_.remove(*found);
  drop_finished();
  return found;
}

std::optional<NumberRange> BackRequeues::first_in(NumberRange range) const {
  NumberRange found;
  if (range.first > range.last || !messages_.find_from(range.first, &found) ||
      found.first > range.last) {
    return std::nullopt;
  }
  return NumberRange{std::max(found.first, range.first), std::min(found.last, range.last)};
}

void BackRequeues::drop_finished() {
  while (!entries_.empty() && !first_in(entries_.front().range)) entries_.pop_front();
}

}  // namespace segue::node
