// ---- Requeueing of unsettled messages
#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "node/delivery/subscriptions.h"

namespace segue::node {

void Subscriptions::add_task(Consumer& consumer, IncrementalTaskQueue::Piece work) {
  consumer.tasks().push_back(std::move(work));
  if (!busy_consumers_.try_emplace(&consumer, consumer.shared_from_this()).second) return;
  tasks_.add([this, &consumer](std::size_t& budget) {
    for (auto& works = consumer.tasks(); !works.empty(); works.pop_front()) {
      if (!works.front()(budget)) return false;
    }
    const auto kept = busy_consumers_.extract(&consumer);
    after_change(consumer);
    return true;
  });
}

std::uint64_t Subscriptions::take(Consumer& consumer, NumberRange numbers, std::size_t& budget,
                                  std::vector<Unacked::Run>& taken) {
  Unacked& unacked = consumer.unacked();
  const Lane* lane = unacked.empty() ? nullptr : queues_.find(unacked.first_queue());
  // With message groups the cost is per message rather than per range.
  const bool groups = lane != nullptr && lane->groups;
  Unacked::Limit limit{budget};
  if (groups) limit.messages = budget;
  const std::size_t before = taken.size();
  const std::uint64_t messages = unacked.take(numbers, taken, limit);
  budget -= std::max<std::size_t>(1, groups ? messages : taken.size() - before);
  return messages;
}

void Subscriptions::requeue_unsettled_ranges(Consumer& consumer, std::vector<NumberRange> numbers,
                                             bool timed_out) {
  struct Return {
    std::vector<NumberRange> numbers;
    std::size_t next = 0;
    std::uint64_t messages = 0;
    PausedQueues queues{};
  };
  const auto all = std::make_shared<Return>(Return{std::move(numbers)});
  // Pause the queue now, even if earlier tasks run first, so that the next single active consumer
  // cannot get newer messages ahead of the requeued ones.
  if (!consumer.unacked().empty()) begin_requeue(consumer.unacked().first_queue(), all->queues);
  add_task(consumer, [this, &consumer, all, timed_out](std::size_t& budget) {
    for (; all->next < all->numbers.size(); ++all->next) {
      if (budget == 0) return false;
      std::vector<Unacked::Run> runs;
      all->messages += take(consumer, all->numbers[all->next], budget, runs);
      requeue(runs, 0, all->queues);
      if (budget == 0) return false;
    }
    if (timed_out && all->messages > 0 && !all->queues.empty())
      log_timeout(consumer, *all->queues.begin(), all->messages);
    end_requeue(all->queues);
    return true;
  });
}

void Subscriptions::requeue_all(Consumer& consumer) {
  if (consumer.unacked().empty()) return;
  requeue_unsettled_ranges(consumer, {{1, consumer.next_number()}}, false);
}

Lane* Subscriptions::begin_requeue(QueueId queue, PausedQueues& queues) {
  Lane* lane = queues_.find(queue);
  if (lane == nullptr) return nullptr;
  HostedQueue& parent = *lane->parent;
  if (queues.insert(parent.queue.id()).second) ++parent.pending_requeues;
  return lane;
}

void Subscriptions::requeue(const std::vector<Unacked::Run>& runs, std::int64_t backoff_ms,
                            PausedQueues& queues) {
  for (const Unacked::Run& run : runs) {
    Lane* lane = begin_requeue(run.queue, queues);
    if (lane == nullptr) continue;
    lane->queue.end_unacked(run.count);
    shards_.of(*lane).settler.requeue(*lane, run.sequences(), backoff_ms);
  }
}

void Subscriptions::release(const std::vector<Unacked::Run>& runs, PausedQueues& queues) {
  for (const Unacked::Run& run : runs) {
    Lane* lane = begin_requeue(run.queue, queues);
    if (lane == nullptr) continue;
    lane->queue.end_unacked(run.count);
    shards_.of(*lane).settler.release(*lane, run.sequences());
  }
}

void Subscriptions::end_requeue(const PausedQueues& queues) {
  for (const QueueId id : queues) {
    HostedQueue* parent = queues_.find_queue(id);
    if (parent == nullptr) continue;
    --parent->pending_requeues;
    queues_.wake(*parent);
  }
}

}  // namespace segue::node
