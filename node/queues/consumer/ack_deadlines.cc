#include "node/queues/consumer/ack_deadlines.h"

#include <algorithm>
#include <chrono>
#include <iterator>

namespace segue::node {

void AckDeadlines::set(Consumer& consumer, NumberRange numbers, TimePoint until) {
  Deadlines& deadlines = consumers_[&consumer];
  deadlines.earliest = std::min(deadlines.earliest, until);
  if (!deadlines.by_first.empty()) {
    auto& [first, newest] = *deadlines.by_first.rbegin();
    if (newest.last + 1 == numbers.first && newest.until == until) {
      newest.last = numbers.last;
      return;
    }
    if (newest.last >= numbers.first) erase_range(deadlines, numbers);
  }
  deadlines.by_first[numbers.first] = {numbers.last, until};
}

void AckDeadlines::erase_range(Deadlines& deadlines, NumberRange numbers) {
  auto at = deadlines.by_first.upper_bound(numbers.first);
  if (at != deadlines.by_first.begin()) --at;
  while (at != deadlines.by_first.end() && at->first <= numbers.last) {
    const std::uint64_t first = at->first;
    const Deadline deadline = at->second;
    if (deadline.last < numbers.first) {
      ++at;
      continue;
    }
    at = deadlines.by_first.erase(at);
    if (first < numbers.first) deadlines.by_first[first] = {numbers.first - 1, deadline.until};
    if (deadline.last > numbers.last) {
      deadlines.by_first[numbers.last + 1] = deadline;
      break;
    }
  }
}

void AckDeadlines::settled_below(Consumer& consumer, std::uint64_t number) {
  const auto found = consumers_.find(&consumer);
  if (found == consumers_.end()) return;
  auto& by_first = found->second.by_first;
  while (!by_first.empty() && by_first.begin()->second.last < number) {
    by_first.erase(by_first.begin());
  }
  if (by_first.empty()) consumers_.erase(found);
}

void AckDeadlines::forget(Consumer& consumer) {
  consumers_.erase(&consumer);
}

void AckDeadlines::save(Consumer& consumer, TimePoint now, v1::MovedConsumer& moved) const {
  const auto found = consumers_.find(&consumer);
  if (found == consumers_.end()) return;
  for (const auto& [first, deadline] : found->second.by_first) {
    if (deadline.until == TimePoint::max()) continue;
    v1::AckDeadline& saved = *moved.add_deadlines();
    saved.mutable_numbers()->set_first(first);
    saved.mutable_numbers()->set_last(deadline.last);
    saved.set_remaining_ms(static_cast<std::uint64_t>((std::max(deadline.until, now) - now) /
                                                      std::chrono::milliseconds(1)));
  }
}

std::vector<AckDeadlines::Due> AckDeadlines::take_due(TimePoint now) {
  std::vector<Due> all;
  for (auto entry = consumers_.begin(); entry != consumers_.end();) {
    Deadlines& deadlines = entry->second;
    if (deadlines.earliest > now) {
      ++entry;
      continue;
    }
    Due due{entry->first, {}};
    deadlines.earliest = TimePoint::max();
    for (auto at = deadlines.by_first.begin(); at != deadlines.by_first.end();) {
      if (at->second.until > now) {
        deadlines.earliest = std::min(deadlines.earliest, at->second.until);
        ++at;
        continue;
      }
      due.numbers.push_back({at->first, at->second.last});
      at = deadlines.by_first.erase(at);
    }
    entry = deadlines.by_first.empty() ? consumers_.erase(entry) : std::next(entry);
    if (!due.numbers.empty()) all.push_back(std::move(due));
  }
  return all;
}

}  // namespace segue::node
