#include "node/shards/retention/unused_queues.h"

#include <algorithm>

namespace segue::node {

void UnusedQueues::touch(const Queue& queue) {
  const auto found = timers_.find(queue.messages.id());
  restart(queue, found == timers_.end() ? "" : found->second.router);
}

void UnusedQueues::restart(const Queue& queue, std::string router) {
  const QueueId id = queue.messages.id();
  forget(id);
  if (queue.settings.expires <= Duration::zero()) return;
  const TimePoint until = now(router) + queue.settings.expires;
  orders_[router].emplace(until, id);
  timers_[id] = {std::move(router), until};
}

void UnusedQueues::forget(QueueId queue) {
  const auto timer = timers_.extract(queue);
  if (timer.empty()) return;
  const auto order = orders_.find(timer.mapped().router);
  order->second.erase({timer.mapped().until, queue});
  if (order->second.empty()) orders_.erase(order);
}

TimePoint UnusedQueues::now(const std::string& router) const {
  return router.empty() ? clock_.now() : router_clocks_.now(router);
}

Duration UnusedQueues::next_in(const std::string& router, const Order& order) const {
  const Duration left = std::max(order.begin()->first - now(router), Duration::zero());
  const bool is_stopped = router.empty() ? clock_.stopped() : router_clocks_.stopped(router);
  return is_stopped && left > Duration::zero() ? Duration::max() : left;
}

Duration UnusedQueues::next_in() const {
  Duration soonest = Duration::max();
  for (const auto& [router, order] : orders_) soonest = std::min(soonest, next_in(router, order));
  return soonest;
}

std::optional<Duration> UnusedQueues::time_left(const Queue& queue) const {
  const auto timer = timers_.find(queue.messages.id());
  if (timer == timers_.end() || queue.has_consumers()) return std::nullopt;
  return std::max(timer->second.until - now(timer->second.router), Duration::zero());
}

void UnusedQueues::end_iteration() {
  const auto is_due = [this](const auto& entry) {
    return next_in(entry.first, entry.second) == Duration::zero();
  };
  for (int i = 0; i < AutoDelete::kMaxDeletionsAtOnce; ++i) {
    const auto due = std::ranges::find_if(orders_, is_due);
    if (due == orders_.end()) return;
    const QueueId id = due->second.begin()->second;
    forget(id);
    Queue* queue = queues_.find_queue(id);
    // The timer of a queue with consumers restarts when the last one leaves.
    if (queue == nullptr || queue->deleting || queue->has_consumers()) continue;
    if (auto_delete_.awaits_claim(*queue)) {
      touch(*queue);
    } else {
      auto_delete_.request_deletion(*queue, "unused for longer than x-expires");
    }
  }
}

}  // namespace segue::node
