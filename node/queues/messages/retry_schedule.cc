#include "node/queues/messages/retry_schedule.h"

#include <algorithm>
#include <iterator>

namespace segue::node {

void RetrySchedule::put(std::uint64_t first, const Span& span) {
  spans_[first] = span;
  by_time_.emplace(span.until_ms, first);
  count_ += span.last - first + 1;
}

RetrySchedule::Map::iterator RetrySchedule::take(Map::iterator at) {
  by_time_.erase({at->second.until_ms, at->first});
  count_ -= at->second.last - at->first + 1;
  return spans_.erase(at);
}

void RetrySchedule::split_at(std::uint64_t sequence) {
  const auto after = spans_.lower_bound(sequence);
  if (after == spans_.begin()) return;
  const auto at = std::prev(after);
  const auto [first, span] = *at;
  if (span.last < sequence) return;
  take(at);
  put(first, {sequence - 1, span.until_ms});
  put(sequence, span);
}

void RetrySchedule::erase(NumberRange range) {
  if (spans_.empty()) return;
  split_at(range.first);
  split_at(range.last + 1);
  auto at = spans_.lower_bound(range.first);
  while (at != spans_.end() && at->first <= range.last) at = take(at);
}

void RetrySchedule::add(NumberRange range, std::int64_t until_ms) {
  erase(range);
  auto after = spans_.lower_bound(range.first);
  if (after != spans_.end() && after->first == range.last + 1 &&
      after->second.until_ms == until_ms) {
    range.last = after->second.last;
    after = take(after);
  }
  if (after != spans_.begin()) {
    const auto before = std::prev(after);
    if (before->second.last + 1 == range.first && before->second.until_ms == until_ms) {
      range.first = before->first;
      take(before);
    }
  }
  put(range.first, {range.last, until_ms});
}

std::vector<NumberRange> RetrySchedule::take_due(std::int64_t now_ms, std::size_t& budget) {
  std::vector<NumberRange> ended;
  for (; budget > 0 && !by_time_.empty() && by_time_.begin()->first <= now_ms; --budget) {
    const auto at = spans_.find(by_time_.begin()->second);
    ended.push_back({at->first, at->second.last});
    take(at);
  }
  return ended;
}

bool RetrySchedule::find_from(std::uint64_t sequence, NumberRange* found) const {
  auto at = spans_.upper_bound(sequence);
  if (at != spans_.begin() && std::prev(at)->second.last >= sequence) --at;
  if (at == spans_.end()) return false;
  *found = {at->first, at->second.last};
  return true;
}

std::vector<RetrySchedule::Part> RetrySchedule::within(NumberRange range) const {
  std::vector<Part> parts;
  for (NumberRange span;
       range.first <= range.last && find_from(range.first, &span) && span.first <= range.last;
       range.first = span.last + 1) {
    parts.push_back({{std::max(span.first, range.first), std::min(span.last, range.last)},
                     spans_.at(span.first).until_ms});
  }
  return parts;
}

}  // namespace segue::node
