#include "node/queues/messages/redelivery_tracker.h"

namespace segue::node {

void RedeliveryTracker::erase(NumberRange range) {
  if (!counts_.allocated()) return;
  counts_.edit().applied.erase(range);
  counts_.edit().retried.erase(range);
  counts_.edit().released.remove(range);
  counts_.edit().suspects.remove(range);
  acquit(range);
}

bool RedeliveryTracker::any_redelivered(const MessageRun& run) const {
  if (run.first <= recovered_watermark_) return true;
  const NumberRange range{run.first.value, run.last().value};
  if (!counts_.allocated()) return false;
  NumberRange released;
  return counts_->applied.any_in(range) || counts_->proposed.any_in(range) ||
         (counts_->released.find_from(range.first, &released) && released.first <= range.last);
}

bool RedeliveryTracker::redelivered(Sequence sequence) const {
  return sequence <= recovered_watermark_ || delivery_count(sequence) > 0 ||
         counts_->released.contains(sequence.value);
}

std::uint32_t RedeliveryTracker::delivery_count(Sequence sequence) const {
  if (!counts_.allocated()) return 0;
  return counts_->applied.of(sequence.value) + counts_->proposed.of(sequence.value);
}

void RedeliveryTracker::save(v1::QueueState& state, Sequence committed) const {
  state.set_delivery_watermark(std::min(watermark_, committed).value);
  for (const auto& [first, span] : counts_->applied.spans()) {
    if (first > committed.value) break;
    v1::CountedRange& range = *state.add_delivery_counts();
    range.set_first(first);
    range.set_last(std::min(span.last, committed.value));
    range.set_count(span.count);
  }
}

void RedeliveryTracker::restore(const v1::QueueState& state) {
  raise_watermark(Sequence{state.delivery_watermark()});
  for (const v1::CountedRange& range : state.delivery_counts()) {
    counts_.edit().applied.set({range.first(), range.last()}, range.count());
  }
}

void RedeliveryTracker::hand_over(v1::LaneHandover& saved) const {
  saved.set_redelivered_through(recovered_watermark_.value);
  write_ranges(counts_->released.ranges(), saved.mutable_released());
}

void RedeliveryTracker::resume(const v1::LaneHandover& saved) {
  recovered_watermark_ = Sequence{saved.redelivered_through()};
  for (const v1::Range& range : saved.released()) on_released({range.first(), range.last()});
}

}  // namespace segue::node
