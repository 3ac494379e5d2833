// Messages of a queue that rest between two deliveries (class Queue).
#include <algorithm>

#include "node/queue/queue.h"

namespace segue::node {

void Queue::apply_rest(NumberRange range, std::int64_t until_ms) {
  if (until_ms > 0) {
    active().resting.add(range, until_ms);
  } else if (active_) {
    active_->resting.erase(range);
  }
}

void Queue::rest(NumberRange range, bool counted, std::int64_t until_ms) {
  active().resting.add(range, until_ms);
  if (!counted) active().proposed_counts.increment(range);
}

std::vector<NumberRange> Queue::end_rest(std::int64_t now_ms, std::size_t& left) {
  if (!active_) return {};
  std::vector<NumberRange> ended = active_->resting.end(now_ms, left);
  for (const NumberRange& range : ended) {
    if (range.first < cursor_.value) {
      make_ready({range.first, std::min(range.last, cursor_.value - 1)}, true);
    }
    if (range.last < cursor_.value) continue;
    // It rested when the node started, so the cursor comes to it: it is as if it were new.
    const NumberRange ahead{std::max(range.first, cursor_.value), range.last};
    set_ready(ready_ + ahead.count());
    if (sizes_ != nullptr) add_ready_bytes(bytes_of(ahead, *sizes_));
    came_back(ahead);
  }
  return ended;
}

void Queue::save_rests(v1::QueueState& state) const {
  if (!active_) return;
  for (const auto& [first, span] : active_->resting.spans()) {
    v1::RestingRange& saved = *state.add_resting();
    saved.set_first(first);
    saved.set_last(span.last);
    saved.set_until_ms(span.until_ms);
  }
}

void Queue::restore_rests(const v1::QueueState& state) {
  for (const v1::RestingRange& saved : state.resting()) {
    apply_rest({saved.first(), saved.last()}, saved.until_ms());
  }
}

}  // namespace segue::node
