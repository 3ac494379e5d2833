#include "storage/repair/truncation_point.h"

#include <utility>

namespace segue::storage {

namespace {

/// Returns the sequences of the messages that have an enqueue record in the WAL but no settle
/// record.
RangeSet unsettled(const LogContent::Queue& in_log) {
  RangeSet left = in_log.enqueued;
  for (const auto& [first, last] : in_log.settled.ranges()) left.remove({first, last});
  return left;
}

/// Counts how many numbers in a set are less than a bound. The bound must not decrease between
/// calls.
class CountBelow {
 public:
  explicit CountBelow(const RangeSet& set) : at_(set.ranges().begin()), end_(set.ranges().end()) {}

  std::uint64_t operator()(std::uint64_t number) {
    while (at_ != end_ && at_->second < number) {
      passed_ += at_->second - at_->first + 1;
      ++at_;
    }
    return at_ != end_ && at_->first < number ? passed_ + number - at_->first : passed_;
  }

 private:
  RangeSet::Map::const_iterator at_;
  const RangeSet::Map::const_iterator end_;
  std::uint64_t passed_ = 0;
};

}  // namespace

TruncationPoint choose_truncation_point(const std::vector<SegmentMessageState>& stored,
                                        const LogContent::Queue& in_log) {
  const RangeSet logged = unsettled(in_log);
  if (in_log.enqueued.empty() || stored.empty()) return {stored.size(), 0, 0};
  const auto is_unlogged = [&](const SegmentMessageState& message) {
    return message.intact && message.valid && !in_log.enqueued.contains(message.sequence.value) &&
           !in_log.settled.contains(message.sequence.value);
  };
  const auto would_redeliver = [&](const SegmentMessageState& message) {
    return !message.valid && logged.contains(message.sequence.value);
  };
  // Count the harm done by cutting off the messages after a candidate truncation point.
  std::uint64_t unlogged_after = 0;     // messages that would be lost, since the WAL has no copy
  std::uint64_t redelivered_after = 0;  // settled messages that WAL replay would redeliver
  for (const SegmentMessageState& message : stored) {
    unlogged_after += is_unlogged(message);
    redelivered_after += would_redeliver(message);
  }
  CountBelow logged_below(logged);
  std::uint64_t both = 0;  // messages before the truncation point that the WAL also has
  TruncationPoint best{stored.size(), ~std::uint64_t{0}, 0};
  const auto consider = [&](std::size_t kept, std::uint64_t from) {
    const std::uint64_t lost = logged_below(from) - both + unlogged_after;
    if (std::pair(lost, redelivered_after) < std::pair(best.lost, best.redelivered)) {
      best = {kept, lost, redelivered_after};
    }
  };
  const std::uint64_t lowest = in_log.enqueued.front().first;
  for (std::size_t i = 0; i < stored.size(); ++i) {
    const SegmentMessageState& message = stored[i];
    if (message.can_truncate && message.sequence.value >= lowest)
      consider(i, message.sequence.value);
    both += message.intact && logged.contains(message.sequence.value);
    unlogged_after -= is_unlogged(message);
    redelivered_after -= would_redeliver(message);
  }
  consider(stored.size(), stored.back().sequence.value + 1);
  return best;
}

}  // namespace segue::storage
