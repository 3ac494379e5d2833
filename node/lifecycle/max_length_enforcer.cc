#include "node/lifecycle/max_length_enforcer.h"

#include <limits>

#include "node/base/incremental_task_queue.h"

namespace segue::node {

void MaxLengthEnforcer::end_turn() {
  std::size_t left = IncrementalTaskQueue::kRunsInTurn;
  HostedQueue* begun = nullptr;
  for (HostedQueue* hosted : queues_.over_length().take_all()) {
    // What waits to be delivered until older ones are back is not too much yet.
    if (left == 0 || hosted->coming_back > 0) {
      queues_.over_length().add(*hosted);
      continue;
    }
    drop_head(*hosted, left);
    if (left == 0) begun = hosted;
  }
  // Behind those that had no turn.
  if (begun != nullptr) queues_.note_length(*begun);
}

void MaxLengthEnforcer::drop_head(HostedQueue& hosted, std::size_t& left) {
  constexpr std::uint64_t kAny = std::numeric_limits<std::uint64_t>::max();
  const QueueLimits& limits = hosted.settings.limits;
  for (; left > 0 && hosted.is_over_length(); --left) {
    // Of the lowest priority first.
    HostedQueue* lane = &hosted;
    for (auto at = hosted.lanes.rbegin(); lane->queue.ready() == 0; ++at) {
      if (at == hosted.lanes.rend()) return;
      lane = *at;
    }
    // Too many messages go whatever their size; then only as many as there are bytes too many.
    const std::uint64_t ready = hosted.ready();
    const bool many = ready > limits.messages;
    const auto dropped =
        lane->queue.take_head(many ? ready - limits.messages : kAny,
                              many ? kAny : hosted.ready_bytes() - limits.body_bytes, disk_);
    if (!dropped) return;
    shards_.of(*lane).depart(*lane, *dropped, Departure::kMaxlen);
  }
}

}  // namespace segue::node
