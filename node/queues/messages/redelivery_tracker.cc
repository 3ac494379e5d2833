#include "node/queues/messages/redelivery_tracker.h"

namespace segue::node {

void RedeliveryTracker::Requeues::increment(NumberRange range, RequeueKind kind) {
  if (kind != RequeueKind::kEarlyRetry) all.increment(range);
  if (kind == RequeueKind::kExempt) exempt.increment(range);
  if (kind == RequeueKind::kSharedCrash) shared_crashes.increment(range);
}

void RedeliveryTracker::Requeues::decrement(NumberRange range, RequeueKind kind) {
  if (kind != RequeueKind::kEarlyRetry) all.decrement(range);
  if (kind == RequeueKind::kExempt) exempt.decrement(range);
  if (kind == RequeueKind::kSharedCrash) shared_crashes.decrement(range);
}

void RedeliveryTracker::apply_requeue(NumberRange range, RequeueKind kind) {
  counts_.edit().applied.increment(range, kind);
}

void RedeliveryTracker::propose_requeue(NumberRange range, RequeueKind kind) {
  counts_.edit().proposed.increment(range, kind);
}

void RedeliveryTracker::end_proposed_requeue(NumberRange range, RequeueKind kind) {
  counts_.edit().proposed.decrement(range, kind);
}

void RedeliveryTracker::erase(NumberRange range) {
  if (!counts_.allocated()) return;
  counts_.edit().applied.all.erase(range);
  counts_.edit().applied.exempt.erase(range);
  counts_.edit().applied.shared_crashes.erase(range);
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
  return counts_->applied.all.any_in(range) || counts_->proposed.all.any_in(range) ||
         (counts_->released.find_from(range.first, &released) && released.first <= range.last);
}

bool RedeliveryTracker::redelivered(Sequence sequence) const {
  return sequence <= recovered_watermark_ || delivery_count(sequence) > 0 ||
         counts_->released.contains(sequence.value);
}

std::uint32_t RedeliveryTracker::delivery_count(Sequence sequence) const {
  if (!counts_.allocated()) return 0;
  return counts_->applied.all.of(sequence.value) + counts_->proposed.all.of(sequence.value);
}

std::uint32_t RedeliveryTracker::exempt_count(Sequence sequence) const {
  return counts_->applied.exempt.of(sequence.value) + counts_->proposed.exempt.of(sequence.value);
}

std::uint32_t RedeliveryTracker::shared_crash_count(Sequence sequence) const {
  return counts_->applied.shared_crashes.of(sequence.value) +
         counts_->proposed.shared_crashes.of(sequence.value);
}

void RedeliveryTracker::save(v1::QueueState& state, Sequence committed) const {
  state.set_delivery_watermark(std::min(watermark_, committed).value);
  const auto save_counts = [&](const DeliveryCounts& counts, auto& saved) {
    for (const auto& [first, span] : counts.spans()) {
      if (first > committed.value) break;
      v1::CountedRange& range = *saved.Add();
      range.set_first(first);
      range.set_last(std::min(span.last, committed.value));
      range.set_count(span.count);
    }
  };
  save_counts(counts_->applied.all, *state.mutable_delivery_counts());
  save_counts(counts_->applied.exempt, *state.mutable_exempt_counts());
  save_counts(counts_->applied.shared_crashes, *state.mutable_shared_crash_counts());
}

void RedeliveryTracker::restore(const v1::QueueState& state) {
  raise_watermark(Sequence{state.delivery_watermark()});
  for (const v1::CountedRange& range : state.delivery_counts()) {
    counts_.edit().applied.all.set({range.first(), range.last()}, range.count());
  }
  for (const v1::CountedRange& range : state.exempt_counts()) {
    counts_.edit().applied.exempt.set({range.first(), range.last()}, range.count());
  }
  for (const v1::CountedRange& range : state.shared_crash_counts()) {
    counts_.edit().applied.shared_crashes.set({range.first(), range.last()}, range.count());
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
