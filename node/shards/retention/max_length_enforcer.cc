#include "node/shards/retention/max_length_enforcer.h"

#include <algorithm>
#include <limits>

#include "node/base/incremental_task_queue.h"

namespace segue::node {

void MaxLengthEnforcer::end_iteration(TimePoint now,
                                      const std::function<bool(const Queue&)>& awaits_holders) {
  std::size_t budget = IncrementalTaskQueue::kRangesPerIteration;
  Queue* unfinished = nullptr;
  for (Queue* queue : queues_.over_length().take_all()) {
    if (queue->awaits_index() || awaits_holders(*queue)) continue;
    if (queue->has_consumers() &&
        (postponed_.contains(queue->messages.id()) || spares(*queue, now)))
      continue;
    // Trim this queue later if this loop iteration has reached its work limit. Also wait while
    // messages are being requeued. Deliveries are paused then, and consumers may drain the excess
    // once they resume.
    if (budget == 0 || queue->pending_requeues > 0) {
      queues_.over_length().add(*queue);
      continue;
    }
    drop_head(*queue, budget);
    if (budget == 0) unfinished = queue;
  }
  // Move the queue that hit the work limit to the back of the list, so that it cannot starve the
  // other queues.
  if (unfinished != nullptr) queues_.note_length(*unfinished);
}

bool MaxLengthEnforcer::spares(const Queue& queue, TimePoint now) {
  // Without this bound, a queue that needs a grant for each delivery could grow without limit.
  constexpr Duration kMaxDelay = std::chrono::milliseconds(200);
  return queue.expects_grant() &&
         now < spared_.try_emplace(queue.messages.id(), now + kMaxDelay).first->second;
}

void MaxLengthEnforcer::on_tick(TimePoint now) {
  const auto check_again = [&](const auto& entry) {
    Queue* const queue = queues_.find_queue(entry.first);
    if (queue != nullptr) queues_.note_length(*queue);
    return now >= entry.second;
  };
  std::erase_if(postponed_, check_again);
  // An entry that has run out must remain until its queue was trimmed.
  std::erase_if(spared_, [&](const auto& entry) {
    const Queue* const queue = queues_.find_queue(entry.first);
    return check_again(entry) && (queue == nullptr || !queue->is_over_length());
  });
}

void MaxLengthEnforcer::drop_head(Queue& queue, std::size_t& budget) {
  constexpr std::uint64_t kAny = std::numeric_limits<std::uint64_t>::max();
  const QueueLimits& limits = queue.settings.limits;
  for (; budget > 0 && queue.is_over_length(); --budget) {
    const auto [lane, max_count] = queue.next_drop();
    // Enforce the message limit first, then the byte limit.
    const std::uint64_t ready = queue.ready();
    const bool over_count = ready > limits.messages;
    const std::uint64_t excess = over_count ? ready - limits.messages : kAny;
    const auto dropped =
        lane.messages.take_head(std::min<std::uint64_t>(excess, max_count),
                                over_count ? kAny : queue.ready_bytes() - limits.body_bytes, disk_);
    if (!dropped) return;
    shards_.of(lane).settler.remove(lane, *dropped, RemovalReason::kMaxlen);
  }
}

}  // namespace segue::node
