// Work on what consumers have and did not settle, and how it goes back to its queues (class
// Subscriptions).
#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "node/delivery/subscriptions.h"

namespace segue::node {

void Subscriptions::work_on(Consumer& consumer, IncrementalTaskQueue::Piece work) {
  consumer.works().push_back(std::move(work));
  if (!at_work_.try_emplace(&consumer, consumer.shared_from_this()).second) return;
  pieces_.add([this, &consumer](std::size_t& left) {
    for (auto& works = consumer.works(); !works.empty(); works.pop_front()) {
      if (!works.front()(left)) return false;
    }
    const auto kept = at_work_.extract(&consumer);
    after_change(consumer);
    return true;
  });
}

std::uint64_t Subscriptions::take(Consumer& consumer, NumberRange numbers, std::size_t& left,
                                  std::vector<Unacked::Run>& taken) {
  Unacked& unacked = consumer.unacked();
  const HostedQueue* hosted = unacked.empty() ? nullptr : queues_.find(unacked.first_queue());
  // Of a group each message is dealt with by itself.
  const bool groups = hosted != nullptr && hosted->groups;
  Unacked::Most most{left};
  if (groups) most.messages = left;
  const std::size_t before = taken.size();
  const std::uint64_t messages = unacked.take(numbers, taken, most);
  left -= std::max<std::size_t>(1, groups ? messages : taken.size() - before);
  return messages;
}

void Subscriptions::bring_back(Consumer& consumer, std::vector<NumberRange> numbers, bool late) {
  struct Return {
    std::vector<NumberRange> numbers;
    std::size_t next = 0;
    std::uint64_t messages = 0;
    Returning queues{};
  };
  const auto all = std::make_shared<Return>(Return{std::move(numbers)});
  // At once, though earlier works may come first: the next single active consumer waits for it.
  if (!consumer.unacked().empty()) begin_return(consumer.unacked().first_queue(), all->queues);
  work_on(consumer, [this, &consumer, all, late](std::size_t& left) {
    for (; all->next < all->numbers.size(); ++all->next) {
      if (left == 0) return false;
      std::vector<Unacked::Run> runs;
      all->messages += take(consumer, all->numbers[all->next], left, runs);
      requeue(runs, 0, all->queues);
      if (left == 0) return false;
    }
    if (late && all->messages > 0 && !all->queues.empty())
      log_timeout(consumer, *all->queues.begin(), all->messages);
    end_return(all->queues);
    return true;
  });
}

void Subscriptions::give_back(Consumer& consumer) {
  if (consumer.unacked().empty()) return;
  bring_back(consumer, {{1, consumer.next_number()}}, false);
}

HostedQueue* Subscriptions::begin_return(QueueId queue, Returning& queues) {
  HostedQueue* hosted = queues_.find(queue);
  if (hosted == nullptr) return nullptr;
  HostedQueue& whole = hosted->of_whole();
  if (queues.insert(whole.queue.id()).second) ++whole.coming_back;
  return hosted;
}

void Subscriptions::requeue(const std::vector<Unacked::Run>& runs, std::int64_t rest_ms,
                            Returning& queues) {
  for (const Unacked::Run& run : runs) {
    HostedQueue* hosted = begin_return(run.queue, queues);
    if (hosted == nullptr) continue;
    hosted->queue.end_unacked(run.count);
    shards_.of(*hosted).requeue(*hosted, run.sequences(), rest_ms);
  }
}

void Subscriptions::release(const std::vector<Unacked::Run>& runs, Returning& queues) {
  for (const Unacked::Run& run : runs) {
    HostedQueue* hosted = begin_return(run.queue, queues);
    if (hosted == nullptr) continue;
    hosted->queue.end_unacked(run.count);
    shards_.of(*hosted).release(*hosted, run.sequences());
  }
}

void Subscriptions::end_return(const Returning& queues) {
  for (const QueueId id : queues) {
    HostedQueue* whole = queues_.find(id);
    if (whole == nullptr) continue;
    --whole->coming_back;
    queues_.wake(*whole);
  }
}

}  // namespace segue::node
