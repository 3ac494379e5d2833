#include "node/queues/consumer/unacked.h"

#include <algorithm>
#include <iterator>

namespace segue::node {

void Unacked::add(std::uint64_t number, Run run, bool exact) {
  count_ += run.count;
  bytes_ += run.bytes;
  if (!runs_.empty()) {
    auto& [last_number, last] = *runs_.rbegin();
    const bool adjoins = last_number + last.count == number && last.queue == run.queue &&
                         last.first.value + last.count == run.first.value;
    const bool same_size = last.bytes * run.count == run.bytes * last.count;
    // A consumer that holds messages for hours must not need an entry for each second.
    constexpr std::size_t kMaxTimedRuns = 256;
    const bool same_time =
        last.delivered_second == run.delivered_second || runs_.size() >= kMaxTimedRuns;
    if (adjoins && same_time && (same_size || !exact)) {
      last.count += run.count;
      last.bytes += run.bytes;
      return;
    }
  }
  runs_.emplace_hint(runs_.end(), number, run);
}

std::uint64_t Unacked::take(NumberRange numbers, std::vector<Run>& taken, const Limit& limit) {
  std::uint64_t messages = 0;
  std::size_t runs = 0;
  auto at = runs_.upper_bound(numbers.first);
  if (at != runs_.begin()) --at;
  while (at != runs_.end() && at->first <= numbers.last && runs < limit.runs &&
         messages < limit.messages) {
    const std::uint64_t run_first = at->first;
    Run& run = at->second;
    const std::uint64_t run_last = run_first + run.count - 1;
    if (run_last < numbers.first) {
      ++at;
      continue;
    }
    const std::uint64_t low = std::max(run_first, numbers.first);
    const std::uint64_t high =
        low + std::min(std::min(run_last, numbers.last) - low, limit.messages - messages - 1);
    const auto before = static_cast<std::uint32_t>(low - run_first);
    const auto cut = static_cast<std::uint32_t>(high - low + 1);
    const std::uint32_t after = run.count - before - cut;
    // Only the total size of `run` is stored, so assume that its messages are equally large. Bytes
    // left over from the division count toward the messages being removed.
    const std::uint64_t each = run.bytes / run.count;
    const std::uint64_t before_bytes = each * before;
    const std::uint64_t after_bytes = each * after;
    Run part{run.queue, run.first.next(before), cut, run.bytes - before_bytes - after_bytes,
             run.delivered_second};
    const Run remainder{run.queue, part.first.next(cut), after, after_bytes, run.delivered_second};
    ++runs;
    messages += cut;
    count_ -= cut;
    bytes_ -= part.bytes;
    taken.push_back(part);
    const auto next = std::next(at);
    if (before > 0) {
      run.count = before;
      run.bytes = before_bytes;
      if (after > 0) runs_.emplace_hint(next, high + 1, remainder);
    } else if (after > 0) {
      auto node = runs_.extract(at);
      node.key() = high + 1;
      node.mapped() = remainder;
      runs_.insert(next, std::move(node));
    } else {
      runs_.erase(at);
    }
    at = next;
  }
  return messages;
}

std::vector<Unacked::Numbered> Unacked::find(NumberRange numbers, std::size_t limit) const {
  std::vector<Numbered> found;
  auto at = runs_.upper_bound(numbers.first);
  if (at != runs_.begin()) --at;
  for (; at != runs_.end() && at->first <= numbers.last && found.size() < limit; ++at) {
    const std::uint64_t last = at->first + at->second.count - 1;
    if (last < numbers.first) continue;
    const std::uint64_t first = std::max(at->first, numbers.first);
    found.push_back({at->second.queue,
                     {first, std::min(last, numbers.last)},
                     at->second.first.next(first - at->first)});
  }
  return found;
}

}  // namespace segue::node
